//! Decides which of a replica's messages are worth verifying (R19).

use crate::ingress::context::Context;
use crate::ingress::known_evidence::KnownEvidence;
use crate::ingress::verify_budget::{VerifyBudget, has_requests, is_useful};
use crate::shared::journal_state::JournalState;
use crate::shared::requested_bodies::RequestedBodies;
use crate::shared::roster::Roster;
use pbft_message::{Envelope, Evidence, Message, ReplicaId, SequenceNumber, StatementKey, StatementKind, View};
use pbft_protocol::agreement::UnverifiedVote;
use pbft_replica::{Route, Throttle, route};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The limits on what each replica can make this one verify. They start afresh in every epoch.
pub struct PeerLimits {
    throttle: Throttle,
    /// Maximum bytes of batches and requests accepted from one replica per burst; its first message is always accepted. More than
    /// a correct replica has in flight would delay all votes for seconds (R19).
    max_burst_bytes: usize,
    /// The same limit in batches.
    max_burst_batches: usize,
    /// The highest prepare and commit of each replica that the core was given unverified.
    deferred: BTreeMap<(ReplicaId, StatementKind), (View, SequenceNumber)>,
    pub verify_budget: VerifyBudget,
    pub known_evidence: KnownEvidence,
    journal: Arc<JournalState>,
    requested_bodies: Arc<RequestedBodies>,
}

impl PeerLimits {
    pub fn new(
        max_batch_bytes: usize,
        max_burst_batches: usize,
        journal: Arc<JournalState>,
        requested_bodies: Arc<RequestedBodies>,
    ) -> Self {
        let max_burst_bytes = max_batch_bytes.saturating_mul(max_burst_batches);
        let (throttle, deferred, known_evidence) = Default::default();
        Self {
            throttle,
            max_burst_bytes,
            max_burst_batches,
            deferred,
            verify_budget: VerifyBudget::new(max_burst_bytes),
            known_evidence,
            journal,
            requested_bodies,
        }
    }

    pub fn enter_epoch(&mut self, roster: &Roster) {
        let max_batch_bytes = roster.members().parameters.max_batch_bytes;
        *self = Self::new(max_batch_bytes, self.max_burst_batches, self.journal.clone(), self.requested_bodies.clone());
    }

    /// Returns the message if it belongs to this epoch. Otherwise answers or drops it (R22).
    pub fn route(&mut self, context: &Context, from: ReplicaId, envelope: Envelope, now: Duration) -> Option<Message> {
        // A removed replica exits on such answers, so they must wait until a crash cannot lose the hand-off.
        let is_durable = || self.journal.durable_epoch() >= context.verifier.authenticator.chain().epoch();
        match route(context.verifier.authenticator.chain(), from, envelope, &mut self.throttle, now) {
            Route::Deliver(message) => return Some(message),
            Route::Answer(answer) if is_durable() => context.sender.send(from, answer),
            Route::Answer(_) | Route::Ignore => context.meters.ignored.add("other_epoch", 1),
        }
        None
    }

    /// Returns whether a message should be verified, and counts it as ignored if not (R19). `taken` is the size of the batches
    /// and requests already accepted from this sender in this burst.
    pub fn admits(
        &mut self,
        context: &Context,
        from: ReplicaId,
        message: &Message,
        size: usize,
        taken: &mut usize,
        now: Duration,
    ) -> bool {
        if let Message::Evidence(evidence) = message
            && !self.is_new(context, evidence)
        {
            context.meters.ignored.add("known_evidence", 1);
            return false;
        }
        // Judge by message type, not by lane: the sender chooses the lane.
        let fits = !has_requests(message) || fits(taken, size, self.max_burst_bytes);
        if !fits || !self.throttle.admits(from, message, now) {
            // Not a refusal: over a slow link a correct replica may retransmit more batches than the limit (R23).
            context.meters.ignored.add("throttled", 1);
            return false;
        }
        let wasted = if is_useful(message, &context.status, &self.requested_bodies) { 0 } else { size };
        self.within_budget(context, from, wasted, now)
    }

    /// Returns the vote in a message if its verification may be left to the core (R33). That holds for one vote of each replica, kind
    /// and slot, so a flood of votes never takes the core's time.
    pub fn defer(&mut self, context: &Context, from: ReplicaId, message: &Message) -> Option<UnverifiedVote> {
        let vote = UnverifiedVote::of(message)?;
        let StatementKey { signer, kind, view, sequence } = vote.key();
        let (status, window) = (context.status.current(), context.roster().members().parameters.log_window);
        let is_in_log = status.active && view == status.view && (1..=window).contains(&sequence.above(status.stable_checkpoint));
        let highest = self.deferred.entry((from, kind)).or_default();
        if signer != from || !is_in_log || (view, sequence) <= *highest {
            return None;
        }
        *highest = (view, sequence);
        Some(vote)
    }

    fn is_new(&self, context: &Context, evidence: &Evidence) -> bool {
        let (accused, _, view) = evidence.lie();
        let ends_view = view == context.status.current().view && accused == context.roster().members().primary(view);
        self.known_evidence.is_new(evidence.lie(), ends_view)
    }

    /// Takes `bytes` from the peer's verification budget. Running out is not a refusal: it can happen to a correct replica.
    pub fn within_budget(&mut self, context: &Context, from: ReplicaId, bytes: usize, now: Duration) -> bool {
        let within_budget = self.verify_budget.admits(from, bytes, now);
        if !within_budget {
            context.meters.ignored.add("in_vain", 1);
        }
        within_budget
    }
}

/// Adds `more` to `taken` and returns `true` if the sum is within `max` or nothing was taken yet.
fn fits(taken: &mut usize, more: usize, max: usize) -> bool {
    let all = taken.saturating_add(more);
    let fits = *taken == 0 || all <= max;
    if fits {
        *taken = all;
    }
    fits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_one_replicas_large_frames_do_not_fill_a_burst() {
        let taken = |sizes: [usize; 5]| {
            let mut taken = 0;
            sizes.map(|size| fits(&mut taken, size, 100))
        };
        assert_eq!(taken([40, 40, 40, 20, 1]), [true, true, false, true, false]);
        assert_eq!(taken([500, 1, 0, 1, 1]), [true, false, false, false, false], "the first frame may exceed the limit");
    }
}
