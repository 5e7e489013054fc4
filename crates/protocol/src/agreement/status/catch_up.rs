//! Exchanging statuses, retransmitting what a peer lacks, and deciding when to transfer state (R9, R14, R23).

use super::peer::Peer;
use super::state::MAX_STALLED_PERIODS;
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Event};
use crate::agreement::ordering::log::Slot;
use crate::agreement::recovery::state::Repair;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{Blob, Message, NULL_DIGEST, PrePrepare, RecoveryResponse, ReplicaId, SequenceNumber, Status};
use std::time::Duration;

/// Limits on one answer to a status: sequence numbers, and bytes of bodies.
const MAX_ANSWER_SLOTS: usize = 64;
const MAX_ANSWER_BYTES: usize = 2 << 20;
/// Idle status periods between two statuses of a diverged replica.
const DIVERGED_PERIODS: u32 = 64;

impl Replica {
    /// The status message that this replica sends to its peers.
    pub fn status(&self) -> Status {
        let window = self.genesis().parameters.log_window;
        let bytes = usize::try_from(window.div_ceil(8)).unwrap_or(0);
        let (mut prepared, mut committed) = (vec![0; bytes], vec![0; bytes]);
        for (sequence, slot) in self.log.slots() {
            if slot.is_prepared_in(self.view) {
                set_bit(&mut prepared, sequence, self.log.low());
            }
        }
        for (sequence, entry) in self.ordering.committed_above(self.log.low()) {
            if self.bodies.holds(&entry.certificate.digest) {
                set_bit(&mut committed, sequence, self.log.low());
            }
        }
        Status {
            view: self.view,
            active: self.active,
            low_watermark: self.log.low(),
            // During a state transfer, only batches above the frontier are useful.
            executed: self.ordering.transferring.map_or(self.ordering.executed, |_| self.ordering.frontier),
            oldest_served: self.ordering.oldest_served(),
            prepared,
            committed,
            asks: self.voting.recovery.as_ref().filter(|_| self.is_recovering()).map(|recovery| recovery.asked),
            votes: self.is_voting(),
        }
    }

    pub(crate) fn on_status_timeout(&mut self) {
        let status = self.status();
        self.output.at_once(Action::Broadcast(Message::Status(status)));
        self.consider_state_transfer();
        self.check_full_log();
        self.remind_primary();
        self.review_downloads();
        self.timers.set(Timer::Status, self.now.monotonic.saturating_add(self.status_period()));
    }

    /// The interval between statuses. Long for a diverged replica, which would discard the answers until a repair starts (R9).
    pub(crate) fn status_period(&self) -> Duration {
        let timing = &self.config.timing;
        if self.has_diverged() && self.voting.repair == Repair::None {
            return timing.idle_status.saturating_mul(DIVERGED_PERIODS);
        }
        if self.is_idle() { timing.idle_status } else { timing.status }
    }

    /// Resends watched requests to the primary every half timeout: it may have missed or refused them (R10, R19). During a view
    /// change they are broadcast, because the other replicas may still follow the primary that this one has left.
    fn remind_primary(&mut self) {
        if self.is_active_primary() {
            return;
        }
        let primary = self.primary();
        let half = self.timeout().checked_div(2).unwrap_or_default();
        for request in self.requests.reminders(self.now.monotonic, half) {
            if self.active {
                self.offer_to_backups_if_late(&request);
                self.relay_to(primary, request.into_inner());
            } else {
                self.relay_to_all(request.into_inner());
            }
        }
    }

    /// Whether there is nothing to order, commit, execute or catch up on.
    pub(crate) fn is_idle(&self) -> bool {
        let settled = self.ordering.frontier == self.ordering.executed && self.ordering.executed >= self.log.low();
        // A single vote may come from a faulty replica, for a sequence number that was never proposed (R19).
        let weak_quorum = self.genesis().weak_quorum();
        let is_proposed = |slot: &Slot| slot.header.is_some() || slot.prepares.len().max(slot.commits.len()) >= weak_quorum;
        let last = self.log.slots().rfind(|(_, slot)| is_proposed(slot)).map(|(sequence, _)| sequence);
        let settled = settled && !self.is_recovering();
        self.active && settled && self.requests.is_empty() && last <= Some(self.ordering.frontier) && !self.is_behind()
    }

    /// Whether a weak quorum reports a higher stable checkpoint.
    pub(crate) fn is_behind(&self) -> bool {
        let low = self.log.low();
        let ahead = |peer: &&Peer| peer.status.as_ref().is_some_and(|status| status.low_watermark > low);
        self.peers.values().filter(ahead).count() >= self.genesis().weak_quorum()
    }

    /// The highest sequence number that a weak quorum, and so at least one correct replica, reports as executed.
    pub(crate) fn others_executed(&self) -> SequenceNumber {
        let statuses = self.peers.values().filter_map(|peer| peer.status.as_ref());
        let mut executed: Vec<SequenceNumber> = statuses.map(|status| status.executed).collect();
        executed.sort_unstable_by(|first, second| second.cmp(first));
        executed.get(self.genesis().weak_quorum().saturating_sub(1)).copied().unwrap_or_default()
    }

    /// Starts a state transfer if the next batch is not held, and peers serve it too slowly or not at all (R9).
    fn consider_state_transfer(&mut self) {
        let executed = self.ordering.executed;
        let progress = executed > self.catch_up.executed_before;
        self.catch_up.executed_before = executed;
        let stable = self.checkpoints.stable.as_ref().map(|stable| stable.sequence);
        if self.has_diverged() {
            if self.ordering.transferring.is_none() && self.min_repair_checkpoint().is_some_and(|min| stable >= Some(min)) {
                self.fetch_newest_state();
            }
            return;
        }
        // During a transfer, a newer target is needed only if no peer has the batch after the current one.
        let next = self.ordering.executed_or_fetching().next();
        let held = self.ordering.committed_digest(next).is_some_and(|digest| self.bodies.holds(&digest));
        if !held && self.ordering.transferring.is_none() {
            let window = self.genesis().parameters.log_window;
            if self.catch_up.rate.is_too_slow(window, executed, stable.unwrap_or_default()) {
                return self.fetch_newest_state();
            }
        }
        if stable < Some(next) || progress || held {
            self.ordering.stalled_periods = 0;
            return;
        }
        self.ordering.stalled_periods = self.ordering.stalled_periods.saturating_add(1);
        let statuses = || self.peers.values().filter_map(|peer| peer.status.as_ref());
        let serves = |status: &Status| status.executed >= next && status.oldest_served <= next;
        let known = statuses().count() >= self.genesis().weak_quorum();
        let is_unavailable = known && self.ordering.stalled_periods > 2 && !statuses().any(serves);
        if is_unavailable || self.ordering.stalled_periods > MAX_STALLED_PERIODS {
            self.fetch_newest_state();
        }
    }

    /// Starts a state transfer without waiting if a weak quorum has dropped the next batch, and no peer offers it (R14).
    pub(crate) fn fetch_state_if_batch_is_gone(&mut self) {
        let next = self.ordering.executed.next();
        let statuses = || self.peers.values().filter_map(|peer| peer.status.as_ref());
        let dropped = statuses().filter(|status| status.oldest_served > next).count();
        let is_offered = statuses().any(|status| status.executed >= next && status.oldest_served <= next);
        let is_missing = self.ordering.frontier < next && self.ordering.transferring.is_none() && !self.has_diverged();
        if is_missing && !is_offered && dropped >= self.genesis().weak_quorum() {
            self.fetch_newest_state();
        }
    }

    /// Raises an alarm, once, if the log stays full without a stable checkpoint. The quorum is never lowered (R9).
    fn check_full_log(&mut self) {
        let high = self.log.high();
        if self.ordering.executed < high {
            self.catch_up.full_periods = 0;
            return;
        }
        self.catch_up.full_periods = self.catch_up.full_periods.saturating_add(1);
        if self.catch_up.full_periods == MAX_STALLED_PERIODS {
            self.report(Event::Alarm(Alarm::NoStableCheckpoint(high)));
        }
    }

    /// The minimum interval between two answers to the same peer.
    pub(crate) fn answer_gap(&self) -> Duration {
        self.config.timing.status.checked_div(4).unwrap_or_default()
    }

    /// Sends the peer whatever its status shows to be missing, at a limited rate. This also runs during a view change (R23).
    pub(crate) fn on_status(&mut self, from: ReplicaId, status: Status) -> Result<(), Rejection> {
        let now = self.now.monotonic;
        let gap = self.answer_gap();
        let longest = usize::try_from(self.genesis().parameters.log_window.div_ceil(8)).unwrap_or(0);
        if status.prepared.len() > longest || status.committed.len() > longest {
            return Err(Rejection::OutsideWatermarks);
        }
        let Some(peer) = self.peers.get_mut(&from) else { return Err(Rejection::Unsolicited) };
        peer.status = Some(status.clone());
        if peer.answered_at.is_some_and(|at| now.saturating_sub(at) < gap) {
            return Ok(());
        }
        peer.answered_at = Some(now);
        self.answer_recovery(from, &status);
        self.answer_view(from, &status);
        self.follow_if_stranded(from, &status);
        self.answer_checkpoint(from, &status);
        // A recovering replica accepts no batches (R16). It asks for them with its next status.
        if status.asks.is_none() {
            self.answer_log(from, &status);
        }
        Ok(())
    }

    /// Sends a restarted replica its earlier votes (R16).
    fn answer_recovery(&mut self, from: ReplicaId, status: &Status) {
        if let Some(asked) = status.asks {
            let response = RecoveryResponse { asked, votes: self.votes_of(from) };
            self.output.at_once(Action::Send(from, Message::Witness(Box::new(response))));
        }
    }

    fn answer_view(&mut self, from: ReplicaId, status: &Status) {
        let lower = status.view < self.view || (status.view == self.view && !status.active);
        if !lower {
            return;
        }
        if self.active {
            return self.send_new_view(from);
        }
        let own = self.view_changes.received.get(&self.id()).filter(|own| own.view == self.view);
        // A large view-change is retransmitted only by the resend timer.
        if let Some(own) = own.filter(|own| self.retransmit_pause(own.size()).is_zero()) {
            self.output.at_once(Action::Send(from, Message::ViewChange((**own).clone())));
        }
    }

    fn send_new_view(&mut self, to: ReplicaId) {
        let Some(new_view) = &self.view_changes.current else { return };
        let (now, pause) = (self.now.monotonic, self.retransmit_pause(new_view.size()));
        let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.new_view_until <= now) else { return };
        peer.new_view_until = now.saturating_add(pause);
        self.output.at_once(Action::Send(to, Message::NewView((**new_view).clone())));
    }

    /// The extra delay before retransmitting a large message: the time for all peers to send `bytes` to one replica, less a status
    /// period, and at most half the timeout. Earlier copies of view-changes and new-views would congest a large cluster so much
    /// that it never enters a view (R23).
    pub(crate) fn retransmit_pause(&self, bytes: usize) -> Duration {
        let time = self.transmission_time(bytes.saturating_mul(self.peers.len())).saturating_sub(self.config.timing.status);
        time.min(self.timeout().checked_div(2).unwrap_or_default())
    }

    fn answer_checkpoint(&mut self, from: ReplicaId, status: &Status) {
        if status.low_watermark < self.log.low()
            && let Some(stable) = &self.checkpoints.stable
        {
            self.output.at_once(Action::Send(from, Message::Stable((**stable).clone())));
            return;
        }
        let own = self.checkpoints.own_durable_above(status.low_watermark, self.id());
        for checkpoint in own.take(4) {
            self.output.at_once(Action::Send(from, Message::Checkpoint((**checkpoint).clone())));
        }
    }

    /// Sends the committed batches that the peer has not executed or, if there are none, this replica's messages of the view.
    fn answer_log(&mut self, from: ReplicaId, status: &Status) {
        let mut remaining = MAX_ANSWER_BYTES;
        let mut answers = Vec::new();
        let (mut served, mut sent) = (status.executed, 0_usize);
        let cutoff = self.now.monotonic.saturating_sub(self.retransmit_delay());
        let from_here = self.serve_from(from, status.executed);
        let horizon = self.catch_up_horizon(from, status.executed);
        let in_reach =
            self.ordering.committed_above(from_here).take_while(|(sequence, _)| horizon.is_none_or(|end| *sequence < end));
        for (sequence, committed) in in_reach.take(MAX_ANSWER_SLOTS) {
            if has_bit(&status.committed, sequence, status.low_watermark) {
                continue;
            }
            // The proposal may still be in flight, and later batches are useless without it.
            if committed.at.saturating_add(self.transmission_time(self.bodies.size(&committed.certificate.digest))) > cutoff {
                break;
            }
            let certificate = (*committed.certificate).clone();
            let body = self.bodies.get(&certificate.digest).map(|batch| batch.bytes().clone());
            let Some(body) = body.or_else(|| (certificate.digest == NULL_DIGEST).then(Blob::default)) else { continue };
            // Always send the first batch, even if it exceeds the limit.
            if body.len() > remaining && !answers.is_empty() {
                break;
            }
            remaining = remaining.saturating_sub(body.len().saturating_add(512));
            let answer = self.committed_batch(from, certificate, body);
            sent = sent.saturating_add(if let Message::Committed { body, .. } = &answer { body.len() } else { 0 });
            answers.push(answer);
            served = sequence;
        }
        if let (false, Some(peer)) = (answers.is_empty(), self.peers.get_mut(&from)) {
            peer.served = (served, self.now.monotonic.saturating_add(self.bandwidth.transmission_time(sent)));
        }
        if answers.is_empty() && status.view == self.view && status.active && self.active {
            answers = self.own_messages_for(from, status, cutoff);
            let proposed =
                answers.iter().map(|message| if let Message::PrePrepare { body, .. } = message { body.len() } else { 0 });
            let time = self.transmission_time(proposed.sum());
            if let (false, Some(peer)) = (time.is_zero(), self.peers.get_mut(&from)) {
                peer.proposals_until = self.now.monotonic.saturating_add(time);
            }
        }
        for answer in answers {
            self.output.at_once(Action::Send(from, answer));
        }
    }

    /// The time for which a message is presumed in flight, not lost. Slow commits mean long queues, which all-to-all copies would
    /// lengthen. At most a quarter of the base timeout, which leaves the rest for repairing a loss (R23).
    fn retransmit_delay(&self) -> Duration {
        let min = self.config.timing.status.checked_div(2).unwrap_or_default();
        let max = self.config.timing.base_timeout.checked_div(4).unwrap_or_default();
        self.monitor.commit_latency().saturating_mul(2).min(max).max(min)
    }

    /// The sequence number after which the next answer starts. It skips batches sent to the peer recently.
    fn serve_from(&self, peer: ReplicaId, executed: SequenceNumber) -> SequenceNumber {
        let hold_off = self.config.timing.status.saturating_mul(4);
        match self.peers.get(&peer).map(|peer| peer.served) {
            Some((served, at)) if self.now.monotonic.saturating_sub(at) < hold_off => served.max(executed),
            _ => executed,
        }
    }

    /// This replica's messages of the current view, byte for byte, for the sequence numbers that the peer has not committed.
    fn own_messages_for(&self, peer: ReplicaId, status: &Status, cutoff: Duration) -> Vec<Message> {
        let mut messages = Vec::new();
        let mut remaining = MAX_ANSWER_BYTES;
        let id = self.id();
        let proposes = self.peers.get(&peer).is_none_or(|peer| peer.proposals_until <= self.now.monotonic);
        let lacking = |sequence: &SequenceNumber| !has_bit(&status.committed, *sequence, status.low_watermark);
        let slots = self.log.slots().filter(|(sequence, slot)| lacking(sequence) && slot.sent_at <= cutoff);
        for (sequence, slot) in slots.take(MAX_ANSWER_SLOTS) {
            if !has_bit(&status.prepared, sequence, status.low_watermark) {
                let arrives =
                    |header: &PrePrepare| slot.sent_at.saturating_add(self.transmission_time(self.bodies.size(&header.digest)));
                let proposed = slot.accepted().filter(|header| header.replica == id && proposes && arrives(header) <= cutoff);
                // A peer that has sent its prepare has the proposal.
                if let Some(header) = proposed.filter(|_| !slot.prepares.contains_key(&peer)) {
                    let body = self.bodies.get(&header.digest).map(|batch| batch.bytes().clone()).unwrap_or_default();
                    if body.len() > remaining && !messages.is_empty() {
                        break;
                    }
                    remaining = remaining.saturating_sub(body.len());
                    messages.push(self.repeated_proposal(peer, header, body));
                }
                if let Some((prepare, pre_prepare)) = slot.prepares.get(&id) {
                    messages.push(Message::Prepare { prepare: (**prepare).clone(), pre_prepare: *pre_prepare });
                }
            }
            if let Some(commit) = slot.commits.get(&id) {
                messages.push(Message::Commit((**commit).clone()));
            }
        }
        messages
    }
}

/// The byte index and mask of `sequence` in a status bitmap. Bit i of byte j stands for `low` + 1 + 8j + i.
fn position(sequence: SequenceNumber, low: SequenceNumber) -> Option<(usize, u8)> {
    let index = sequence.above(low).checked_sub(1)?;
    let byte = usize::try_from(index / 8).ok()?;
    Some((byte, 1_u8.checked_shl(u32::try_from(index % 8).ok()?)?))
}

fn set_bit(bits: &mut [u8], sequence: SequenceNumber, low: SequenceNumber) {
    if let Some((byte, mask)) = position(sequence, low)
        && let Some(byte) = bits.get_mut(byte)
    {
        *byte |= mask;
    }
}

/// Tests a bit. A peer's bitmap may be too short, in which case the bit counts as unset.
fn has_bit(bits: &[u8], sequence: SequenceNumber, low: SequenceNumber) -> bool {
    position(sequence, low).is_some_and(|(byte, mask)| bits.get(byte).is_some_and(|byte| byte & mask != 0))
}
