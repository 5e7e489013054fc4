//! Status, and what it brings: lost messages, missing bodies, committed batches, state (R9, R14, R23).

use super::*;
use crate::time_for;

/// How many numbers, and how many bytes of bodies, one answer to a status may bring.
const ANSWER_NUMBERS: usize = 64;
const ANSWER_BYTES: usize = 2 << 20;
/// Status periods without anything executed, although a peer promised the next batch, before the state is fetched.
const PATIENCE_PERIODS: u32 = 20;
/// Idle status periods between two statuses of a replica whose state is not the certified one.
const DIVERGED_PERIODS: u32 = 64;

/// How a replica that is behind h comes nearer to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Approach {
    executed: SequenceNumber,
    /// How far h was away.
    distance: u64,
    /// Status periods since.
    periods: u32,
}

impl Approach {
    /// Whether it covered less than an eighth of its way in the last periods, or h went away from it as fast, beyond the `window`
    /// that correct replicas serve. One liar that serves a batch now and then would keep it behind for ever (R14).
    fn is_too_slow(&mut self, window: u64, executed: SequenceNumber, stable: SequenceNumber) -> bool {
        if self.periods < PATIENCE_PERIODS {
            self.periods = self.periods.saturating_add(1);
            return false;
        }
        let (distance, an_eighth) = (stable.above(executed), self.distance / 8);
        let is_no_nearer = distance > window && distance > self.distance.saturating_sub(an_eighth);
        let is_too_slow = executed.above(self.executed) < an_eighth || is_no_nearer;
        *self = Self { executed, distance, periods: 0 };
        is_too_slow
    }
}

impl Replica {
    /// Where this replica stands.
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
            // While a state is fetched, only what comes after it, and is not here, is of use.
            executed: self.ordering.transferring.map_or(self.ordering.executed, |_| self.ordering.frontier),
            oldest_served: self.ordering.oldest_served(),
            prepared,
            committed,
            asks: self.recovery.as_ref().filter(|_| self.is_recovering()).map(|recovery| recovery.asked),
            votes: self.votes(),
        }
    }

    pub(super) fn on_status_timeout(&mut self) {
        let status = self.status();
        self.output.at_once(Action::Broadcast(Message::Status(status)));
        self.consider_state_transfer();
        self.look_for_full_log();
        self.remind_primary();
        self.timers.set(Timer::Status, self.now.monotonic.saturating_add(self.status_period()));
    }

    /// How long until the next status. Each brings what this replica lacks, which a diverged one takes in only to be repaired (R9).
    pub(super) fn status_period(&self) -> Duration {
        let timing = &self.config.timing;
        if self.has_diverged() && self.repair == Repair::None {
            return timing.idle_status.saturating_mul(DIVERGED_PERIODS);
        }
        if self.is_idle() { timing.idle_status } else { timing.status }
    }

    /// A watched request that the primary may never have got, or had no room for, is sent to it again at half its time,
    /// and after each further half (R10, R19). To all while this replica is in no view: they may have a primary that it wants to
    /// leave.
    fn remind_primary(&mut self) {
        if self.leads() {
            return;
        }
        let primary = self.primary();
        let half = self.timeout().checked_div(2).unwrap_or_default();
        for request in self.requests.reminders(self.now.monotonic, half) {
            let request = Message::Request(request.into_inner());
            self.output.at_once(if self.active { Action::Send(primary, request) } else { Action::Broadcast(request) });
        }
    }

    /// Nothing waits to be ordered, committed, executed or caught up with.
    pub(super) fn is_idle(&self) -> bool {
        let settled = self.ordering.frontier == self.ordering.executed && self.ordering.executed >= self.log.low();
        // One vote alone may be a lie about a number that nobody proposes (R19).
        let weak_quorum = self.genesis().weak_quorum();
        let is_proposed = |slot: &log::Slot| slot.header.is_some() || slot.prepares.len().max(slot.commits.len()) >= weak_quorum;
        let last = self.log.slots().rfind(|(_, slot)| is_proposed(slot)).map(|(sequence, _)| sequence);
        let settled = settled && !self.is_recovering();
        self.active && settled && self.requests.is_empty() && last <= Some(self.ordering.frontier) && !self.is_behind()
    }

    /// A weak quorum has a higher stable checkpoint.
    pub(super) fn is_behind(&self) -> bool {
        let low = self.log.low();
        let ahead = |peer: &&Peer| peer.status.as_ref().is_some_and(|status| status.low_watermark > low);
        self.peers.values().filter(ahead).count() >= self.genesis().weak_quorum()
    }

    /// How far at least one correct replica has executed: a weak quorum says so.
    pub(super) fn others_executed(&self) -> SequenceNumber {
        let statuses = self.peers.values().filter_map(|peer| peer.status.as_ref());
        let mut executed: Vec<SequenceNumber> = statuses.map(|status| status.executed).collect();
        executed.sort_unstable_by(|first, second| second.cmp(first));
        executed.get(self.genesis().weak_quorum().saturating_sub(1)).copied().unwrap_or_default()
    }

    /// State transfer starts only if the next batch is neither held nor served by a peer (R9).
    fn consider_state_transfer(&mut self) {
        let executed = self.ordering.executed;
        let progress = executed > self.ordering.executed_before;
        self.ordering.executed_before = executed;
        let stable = self.checkpoints.stable.as_ref().map(|stable| stable.sequence);
        if self.has_diverged() {
            if self.ordering.transferring.is_none() && self.repairs_from().is_some_and(|least| stable >= Some(least)) {
                self.fetch_newest_state();
            }
            return;
        }
        // While a state is fetched, another is needed only if nobody has what comes after it.
        let next = self.ordering.in_prospect().next();
        let held = self.ordering.committed_digest(next).is_some_and(|digest| self.bodies.holds(&digest));
        if !held && self.ordering.transferring.is_none() {
            let window = self.genesis().parameters.log_window;
            if self.ordering.approach.is_too_slow(window, executed, stable.unwrap_or_default()) {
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
        let hopeless = known && self.ordering.stalled_periods > 2 && !statuses().any(serves);
        if hopeless || self.ordering.stalled_periods > PATIENCE_PERIODS {
            self.fetch_newest_state();
        }
    }

    /// No digest reaches a quorum by H: an alarm, once, and never a lower quorum (R9).
    fn look_for_full_log(&mut self) {
        let high = self.log.high();
        if self.ordering.executed < high {
            self.ordering.full_periods = 0;
            return;
        }
        self.ordering.full_periods = self.ordering.full_periods.saturating_add(1);
        if self.ordering.full_periods == PATIENCE_PERIODS {
            self.tell(Event::Alarm(Alarm::NoStableCheckpoint(high)));
        }
    }

    /// Between two answers to one replica.
    pub(super) fn answer_gap(&self) -> Duration {
        self.config.timing.status.checked_div(4).unwrap_or_default()
    }

    /// Sends what the sender of the status lacks, at a bounded rate. In every state, view change included (R23).
    pub(super) fn on_status(&mut self, from: ReplicaId, status: Status) -> Result<(), Rejection> {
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
        self.answer_question(from, &status);
        self.answer_view(from, &status);
        self.answer_checkpoint(from, &status);
        // As long as it lacks answers it may take in no batch (R16); its next status asks for nothing else.
        if status.asks.is_none() {
            self.answer_log(from, &status);
        }
        Ok(())
    }

    /// A replica that came back from its disk is shown its votes (R16).
    fn answer_question(&mut self, from: ReplicaId, status: &Status) {
        if let Some(asked) = status.asks {
            let witness = Witness { asked, votes: self.votes_of(from) };
            self.output.at_once(Action::Send(from, Message::Witness(Box::new(witness))));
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
        // A large one is left to the timer that repeats it.
        if let Some(own) = own.filter(|own| self.pause_for(own.size()).is_zero()) {
            self.output.at_once(Action::Send(from, Message::ViewChange((**own).clone())));
        }
    }

    fn send_new_view(&mut self, to: ReplicaId) {
        let Some(new_view) = &self.view_changes.current else { return };
        let (now, pause) = (self.now.monotonic, self.pause_for(new_view.size()));
        let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.new_view_until <= now) else { return };
        peer.new_view_until = now.saturating_add(pause);
        self.output.at_once(Action::Send(to, Message::NewView((**new_view).clone())));
    }

    /// How much longer than a status period it takes that all send so many bytes to one, up to half of the time-out. Copies of
    /// view-changes and new-views that come sooner keep a large cluster from ever entering a view (R23).
    pub(super) fn pause_for(&self, bytes: usize) -> Duration {
        let time = time_for(bytes.saturating_mul(self.peers.len())).saturating_sub(self.config.timing.status);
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

    /// Committed batches from the first that the other has not executed; else the own messages of the same view.
    fn answer_log(&mut self, from: ReplicaId, status: &Status) {
        let mut room = ANSWER_BYTES;
        let mut answers = Vec::new();
        let (mut served, mut sent) = (status.executed, 0_usize);
        let settled = self.now.monotonic.saturating_sub(self.time_on_the_way());
        let from_here = self.not_served_lately(from, status.executed);
        for (sequence, committed) in self.ordering.committed_above(from_here).take(ANSWER_NUMBERS) {
            if has_bit(&status.committed, sequence, status.low_watermark) {
                continue;
            }
            // It may be on its way still, as a proposal. Without it those that follow are of no use.
            if committed.at.saturating_add(time_for(self.bodies.size(&committed.certificate.digest))) > settled {
                break;
            }
            let certificate = (*committed.certificate).clone();
            let body = self.bodies.get(&certificate.digest).map(|batch| batch.bytes().clone());
            let Some(body) = body.or_else(|| (certificate.digest == NULL_DIGEST).then(Blob::default)) else { continue };
            // The first goes in any case: a large batch must be served too.
            if body.len() > room && !answers.is_empty() {
                break;
            }
            room = room.saturating_sub(body.len().saturating_add(512));
            sent = sent.saturating_add(body.len());
            answers.push(Message::Committed { certificate, body });
            served = sequence;
        }
        if let (false, Some(peer)) = (answers.is_empty(), self.peers.get_mut(&from)) {
            peer.served = (served, self.now.monotonic.saturating_add(time_for(sent)));
        }
        if answers.is_empty() && status.view == self.view && status.active && self.active {
            answers = self.own_messages_for(from, status, settled);
            let proposed =
                answers.iter().map(|message| if let Message::PrePrepare { body, .. } = message { body.len() } else { 0 });
            let time = time_for(proposed.sum());
            if let (false, Some(peer)) = (time.is_zero(), self.peers.get_mut(&from)) {
                peer.proposals_until = self.now.monotonic.saturating_add(time);
            }
        }
        for answer in answers {
            self.output.at_once(Action::Send(from, answer));
        }
    }

    /// For so long a peer may lack a message that is not lost. Where agreement is slow, messages wait in queues: copies of them,
    /// from all to all, would make it slower still. A quarter of the time-out at most: the rest is for repairing a loss (R23).
    fn time_on_the_way(&self) -> Duration {
        let least = self.config.timing.status.checked_div(2).unwrap_or_default();
        let most = self.config.timing.base_timeout.checked_div(4).unwrap_or_default();
        self.pace.agreement().saturating_mul(2).min(most).max(least)
    }

    /// What was sent to a peer lately is not sent again at once: the next answer goes on from there.
    fn not_served_lately(&self, peer: ReplicaId, executed: SequenceNumber) -> SequenceNumber {
        let patience = self.config.timing.status.saturating_mul(4);
        match self.peers.get(&peer).map(|peer| peer.served) {
            Some((served, at)) if self.now.monotonic.saturating_sub(at) < patience => served.max(executed),
            _ => executed,
        }
    }

    /// This replica's own messages of the view, the same bytes, for numbers that the other has not committed.
    fn own_messages_for(&self, peer: ReplicaId, status: &Status, settled: Duration) -> Vec<Message> {
        let mut messages = Vec::new();
        let mut room = ANSWER_BYTES;
        let id = self.id();
        let proposes = self.peers.get(&peer).is_none_or(|peer| peer.proposals_until <= self.now.monotonic);
        let lacking = |sequence: &SequenceNumber| !has_bit(&status.committed, *sequence, status.low_watermark);
        let slots = self.log.slots().filter(|(sequence, slot)| lacking(sequence) && slot.spoke_at <= settled);
        for (sequence, slot) in slots.take(ANSWER_NUMBERS) {
            if !has_bit(&status.prepared, sequence, status.low_watermark) {
                let arrives = |header: &PrePrepare| slot.spoke_at.saturating_add(time_for(self.bodies.size(&header.digest)));
                let proposed = slot.accepted().filter(|header| header.replica == id && proposes && arrives(header) <= settled);
                // Who has voted for it has it.
                if let Some(header) = proposed.filter(|_| !slot.prepares.contains_key(&peer)) {
                    let body = self.bodies.get(&header.digest).map(|batch| batch.bytes().clone()).unwrap_or_default();
                    if body.len() > room && !messages.is_empty() {
                        break;
                    }
                    room = room.saturating_sub(body.len());
                    messages.push(Message::PrePrepare { header: (**header).clone(), body });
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

    /// A body is missing: ask for it, one replica after the other.
    pub(super) fn want(&mut self, digest: Digest) {
        if self.bodies.wanted.contains_key(&digest) {
            return;
        }
        self.bodies.wanted.insert(digest, 0);
        self.fetch(digest);
        self.timers.set_if_idle(Timer::Fetch, self.now.monotonic.saturating_add(self.config.timing.fetch));
    }

    fn fetch(&mut self, digest: Digest) {
        let Some(attempt) = self.bodies.wanted.get_mut(&digest) else { return };
        let others: Vec<ReplicaId> = self.peers.keys().copied().collect();
        // Different replicas begin with different peers.
        let turn = usize::try_from(attempt.wrapping_add(self.signer.replica().0)).unwrap_or(0);
        *attempt = attempt.wrapping_add(1);
        if let Some(peer) = turn.checked_rem(others.len()).and_then(|index| others.get(index)) {
            self.output.at_once(Action::Send(*peer, Message::FetchBody { digest }));
        }
    }

    pub(super) fn on_fetch_timeout(&mut self) {
        // Those first that were asked for least: a liar can name many bodies that nobody has.
        let mut wanted: Vec<(u32, Digest)> = self.bodies.wanted.iter().map(|(digest, attempts)| (*attempts, *digest)).collect();
        if wanted.is_empty() {
            return;
        }
        wanted.sort_unstable();
        for (_, digest) in wanted.into_iter().take(ANSWER_NUMBERS) {
            self.fetch(digest);
        }
        self.timers.set(Timer::Fetch, self.now.monotonic.saturating_add(self.config.timing.fetch));
    }

    pub(super) fn on_fetch_body(&mut self, from: ReplicaId, digest: Digest) -> Result<(), Rejection> {
        let body = self.bodies.get(&digest).map(|batch| batch.bytes().clone()).ok_or(Rejection::Unsolicited)?;
        self.output.at_once(Action::Send(from, Message::Body(body)));
        Ok(())
    }

    pub(super) fn on_body(&mut self, body: Proposal) -> Result<(), Rejection> {
        let digest = body.digest();
        if !self.bodies.wanted.contains_key(&digest) {
            return Err(Rejection::Unsolicited);
        }
        match body {
            Proposal::Null => Err(Rejection::Unsolicited),
            Proposal::Valid(batch) => {
                let next = self.ordering.in_prospect().next();
                let proposed = self.log.slot(next).and_then(|slot| slot.header.as_ref()).map(|header| header.signed.digest);
                let is_next = self.ordering.committed_digest(next).or(proposed) == Some(digest);
                // A view cannot begin without a body that it proposes again.
                let is_cited = || self.view_changes.cited_digests(self.log.low()).any(|cited| cited == digest);
                self.hold(batch, is_next || (!self.active && is_cited()))?;
                self.body_arrived(digest);
                Ok(())
            }
            Proposal::Invalid(invalid) => {
                let proposed = self.log.slots().filter_map(|(_, slot)| slot.header.as_ref());
                let header = proposed.map(|header| &header.signed).find(|header| header.digest == digest).cloned();
                if let Some(header) = header {
                    self.accuse(Evidence::InvalidBatch(header.into_inner(), invalid.body().clone()));
                }
                Err(Rejection::InvalidBatch)
            }
        }
    }
}

/// Bit i of byte j stands for number low + 1 + 8j + i.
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

/// What a peer sent may be too short; then the bit is not set.
fn has_bit(bits: &[u8], sequence: SequenceNumber, low: SequenceNumber) -> bool {
    position(sequence, low).is_some_and(|(byte, mask)| bits.get(byte).is_some_and(|byte| byte & mask != 0))
}
