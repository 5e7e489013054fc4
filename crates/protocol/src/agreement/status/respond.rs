//! Retransmitting what a peer's status shows to be missing (R23).

use super::bitmap::has_bit;
use super::peer::Peers;
use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::effects::{Action, Output};
use crate::agreement::ordering::times::StepTimes;
use crate::agreement::ordering::waiting::WaitingVotes;
use crate::agreement::rejection::Rejection;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use crate::agreement::rules::view_change::ViewChanges;
use crate::agreement::transfer::send::Sender;
use pbft_message::{Blob, Message, NULL_DIGEST, PrePrepare, RecoveryResponse, ReplicaId, SequenceNumber, StatementKind, Status};
use std::time::Duration;

/// Limits on one answer to a status: sequence numbers, and bytes of bodies.
const MAX_ANSWER_SLOTS: usize = 64;
const MAX_ANSWER_BYTES: usize = 2 << 20;

/// Answers peers from what this replica holds. It changes only their records.
pub(crate) struct Responder<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub bodies: &'a Bodies,
    pub ordering: &'a Ordering,
    pub waiting_votes: &'a WaitingVotes,
    pub times: &'a StepTimes,
    pub requests: &'a RequestPool,
    pub checkpoints: &'a Checkpoints,
    pub view_changes: &'a ViewChanges,
    pub peers: &'a mut Peers,
    pub output: &'a mut Output,
}

impl Responder<'_> {
    /// Sends the peer whatever its status shows to be missing, at a limited rate. This also runs during a view change (R23).
    pub fn on_status(&mut self, from: ReplicaId, status: Status) -> Result<(), Rejection> {
        let now = self.context.now.monotonic;
        let gap = self.context.answer_gap();
        let longest = usize::try_from(self.context.parameters().log_window.div_ceil(8)).unwrap_or(0);
        if status.prepared.len() > longest || status.committed.len() > longest {
            return Err(Rejection::OutsideWatermarks);
        }
        let Some(peer) = self.peers.get_mut(&from) else { return Err(Rejection::Unsolicited) };
        peer.status_at = now;
        peer.status = Some(status.clone());
        if peer.answered_at.is_some_and(|at| now.saturating_sub(at) < gap) {
            return Ok(());
        }
        peer.answered_at = Some(now);
        self.answer_recovery(from, &status);
        self.answer_view(from, &status);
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
        let lower = status.view < self.context.view() || (status.view == self.context.view() && !status.active);
        if !lower {
            return;
        }
        if self.context.is_active() {
            return self.send_new_view(from);
        }
        let own = self.view_changes.received().get(&self.context.id()).filter(|own| own.view == self.context.view());
        // If the view-change is large or this replica is overloaded, only the resend timer retransmits it.
        if let Some(own) = own.filter(|own| self.context.retransmit_pause(own.size()).is_zero()) {
            self.output.at_once(Action::Send(from, Message::ViewChange((**own).clone())));
        }
    }

    fn send_new_view(&mut self, to: ReplicaId) {
        let Some(new_view) = self.view_changes.current() else { return };
        let (now, pause) = (self.context.now.monotonic, self.context.retransmit_pause(new_view.size()));
        let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.new_view_until <= now) else { return };
        peer.new_view_until = now.saturating_add(pause);
        self.output.at_once(Action::Send(to, Message::NewView((**new_view).clone())));
    }

    fn answer_checkpoint(&mut self, from: ReplicaId, status: &Status) {
        if status.low_watermark < self.log.low()
            && let Some(stable) = self.checkpoints.stable()
        {
            self.output.at_once(Action::Send(from, Message::Stable((**stable).clone())));
            return;
        }
        let own = self.checkpoints.votes().filter(|vote| vote.replica == self.context.id() && vote.sequence > status.low_watermark);
        for checkpoint in own.take(4) {
            self.output.at_once(Action::Send(from, Message::Checkpoint((**checkpoint).clone())));
        }
    }

    /// Sends the committed batches that the peer has not executed or, if there are none, this replica's messages of the view.
    fn answer_log(&mut self, from: ReplicaId, status: &Status) {
        let mut remaining = MAX_ANSWER_BYTES;
        let mut answers = Vec::new();
        let (mut served, mut sent) = (status.executed, 0_usize);
        let cutoff = self.context.now.monotonic.saturating_sub(self.retransmit_delay());
        let from_here = self.serve_from(from, status.executed);
        let horizon = self.catch_up_horizon(status.executed);
        let in_reach =
            self.ordering.committed_above(from_here).take_while(|certificate| horizon.is_none_or(|end| certificate.sequence < end));
        for certificate in in_reach.take(MAX_ANSWER_SLOTS) {
            let sequence = certificate.sequence;
            if has_bit(&status.committed, sequence, status.low_watermark) {
                continue;
            }
            // The proposal may still be in flight, and later batches are useless without it.
            let transmission = self.context.transmission_time(self.bodies.size(&certificate.digest));
            if self.times.committed_at(sequence).saturating_add(transmission) > cutoff {
                break;
            }
            let certificate = (**certificate).clone();
            let body = self.bodies.get(&certificate.digest).map(|batch| batch.bytes().clone());
            let Some(body) = body.or_else(|| (certificate.digest == NULL_DIGEST).then(Blob::default)) else { continue };
            // Always send the first batch, even if it exceeds the limit.
            if body.len() > remaining && !answers.is_empty() {
                break;
            }
            remaining = remaining.saturating_sub(body.len().saturating_add(512));
            let answer = Self::committed_batch(certificate, body);
            sent = sent.saturating_add(if let Message::Committed { body, .. } = &answer { body.len() } else { 0 });
            answers.push(answer);
            served = sequence;
        }
        if let (false, Some(peer)) = (answers.is_empty(), self.peers.get_mut(&from)) {
            peer.served = (served, self.context.now.monotonic.saturating_add(self.context.bandwidth.transmission_time(sent)));
        }
        if answers.is_empty() && status.view == self.context.view() && status.active && self.context.is_active() {
            answers = self.own_messages_for(from, status, cutoff);
            let proposed =
                answers.iter().map(|message| if let Message::PrePrepare { body, .. } = message { body.len() } else { 0 });
            let time = self.context.transmission_time(proposed.sum());
            if let (false, Some(peer)) = (time.is_zero(), self.peers.get_mut(&from)) {
                peer.proposals_until = self.context.now.monotonic.saturating_add(time);
            }
        }
        for answer in answers {
            self.output.at_once(Action::Send(from, answer));
        }
    }

    /// The time for which a message is presumed in flight, not lost. Slow commits mean long queues, which all-to-all copies would
    /// lengthen. Without overload it is at most a quarter of the base timeout, which leaves the rest for repairing a loss (R23).
    fn retransmit_delay(&self) -> Duration {
        let min = self.context.config.timing.status.checked_div(2).unwrap_or_default();
        let max = self.context.config.timing.base_timeout.checked_div(4).unwrap_or_default();
        let in_flight = self.times.commit_latency.saturating_mul(2).min(max).max(min);
        in_flight.max(self.context.overload_pause())
    }

    /// The sequence number after which the next answer starts. It skips batches sent to the peer recently.
    fn serve_from(&self, peer: ReplicaId, executed: SequenceNumber) -> SequenceNumber {
        let hold_off = self.context.config.timing.status.saturating_mul(4).saturating_add(self.context.overload_pause());
        match self.peers.get(&peer).map(|peer| peer.served) {
            Some((served, at)) if self.context.now.monotonic.saturating_sub(at) < hold_off => served.max(executed),
            _ => executed,
        }
    }

    /// This replica's messages of the current view, byte for byte, for the sequence numbers that the peer has not committed.
    fn own_messages_for(&self, peer: ReplicaId, status: &Status, cutoff: Duration) -> Vec<Message> {
        let mut messages = Vec::new();
        let mut remaining = MAX_ANSWER_BYTES;
        let id = self.context.id();
        let proposes = self.peers.get(&peer).is_none_or(|peer| peer.proposals_until <= self.context.now.monotonic);
        let lacking = |sequence: &SequenceNumber| !has_bit(&status.committed, *sequence, status.low_watermark);
        let slots = self.log.slots().filter(|(sequence, _)| lacking(sequence) && self.times.of(*sequence).sent_at <= cutoff);
        for (sequence, slot) in slots.take(MAX_ANSWER_SLOTS) {
            if !has_bit(&status.prepared, sequence, status.low_watermark) {
                let arrives = |header: &PrePrepare| {
                    self.times.of(sequence).sent_at.saturating_add(self.context.transmission_time(self.bodies.size(&header.digest)))
                };
                let proposed = slot.accepted().filter(|header| header.replica == id && proposes && arrives(header) <= cutoff);
                // A peer that has sent its prepare has the proposal.
                let tally = self.waiting_votes.tally(self.log, sequence);
                let has_voted = |view| tally.is_some_and(|tally| tally.has_vote_since(StatementKind::Prepare, peer, view));
                if let Some(header) = proposed.filter(|header| !has_voted(header.view)) {
                    let body = self.bodies.get(&header.digest).map(|batch| batch.bytes().clone()).unwrap_or_default();
                    if body.len() > remaining && !messages.is_empty() {
                        break;
                    }
                    remaining = remaining.saturating_sub(body.len());
                    messages.push(Self::repeated_proposal(header, body));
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

    pub(crate) fn sender(&mut self) -> Sender<'_> {
        let Self { context, peers, output, .. } = self;
        Sender { context, peers, output }
    }
}
