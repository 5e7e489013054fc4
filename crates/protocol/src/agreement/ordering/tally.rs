//! The way of a vote into the log, and when the replica tries the steps that votes allow (R5, R6, R31, R33).

use super::unverified::UnverifiedVote;
use crate::Now;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use pbft_crypto::Signature;
use pbft_message::{
    Commit, Prepare, ReplicaId, SequenceNumber, Signed, Statement, StatementKey, StatementKind, Verified, VerifiedMessage,
};

impl Replica {
    /// Handles a vote that the driver has not verified. This is cheaper than [`handle_message`](Self::handle_message), because the
    /// replica verifies several votes at once, and only those that it needs (R33). It reports an invalid one as
    /// [`Event::InvalidVote`](crate::agreement::Event::InvalidVote).
    ///
    /// A vote that is repeated or is not for the current log costs a verification in this call, so the driver should limit those.
    pub fn handle_vote(&mut self, now: Now, from: ReplicaId, vote: UnverifiedVote) -> Result<(), Rejection> {
        self.context.now = now;
        let StatementKey { view, sequence, .. } = vote.key();
        let accuser = self.accuser();
        let detector = accuser.detector();
        let is_suspicious =
            detector.is_disputed(view, sequence, vote.digest) || !detector.contradictions(&vote.statement).is_empty();
        if is_suspicious || !self.vote_verifier().defer(from, &vote) {
            let message = self.vote_verifier().verify_now(from, vote).ok_or(Rejection::Unsolicited)?;
            return self.handle_message(now, from, message);
        }
        match &vote.statement {
            Statement::Commit(commit) => self.count_commits(commit),
            _ => self.count_prepares(sequence),
        }
        Ok(())
    }

    pub(crate) fn on_prepare(&mut self, prepare: Verified<Signed<Prepare>>, pre_prepare: Signature) -> Result<(), Rejection> {
        self.accuser().compare_proposals(&prepare, pre_prepare);
        if prepare.view != self.context.view() {
            return Err(Rejection::WrongView);
        }
        let sequence = prepare.sequence;
        self.record_vote(VerifiedMessage::Prepare { prepare, pre_prepare })?;
        self.count_prepares(sequence);
        Ok(())
    }

    pub(crate) fn on_commit(&mut self, commit: Verified<Signed<Commit>>) -> Result<(), Rejection> {
        let vote = **commit;
        self.record_vote(VerifiedMessage::Commit(commit))?;
        self.count_commits(&vote);
        Ok(())
    }

    /// Puts a peer's vote into the log, whether it was verified on arrival or has waited.
    pub(super) fn record_vote(&mut self, vote: VerifiedMessage) -> Result<(), Rejection> {
        let replaced = match vote {
            VerifiedMessage::Prepare { prepare, pre_prepare } => self.rules().record_prepare(prepare, pre_prepare)?,
            VerifiedMessage::Commit(commit) => self.rules().record_commit(commit)?,
            _ => None,
        };
        if let Some(replaced) = replaced {
            self.equivocation_cache.insert(replaced);
        }
        Ok(())
    }

    /// Commits the batch if all replicas have sent PREPARE. Sends COMMIT if it is prepared and that round is needed.
    pub(crate) fn count_prepares(&mut self, sequence: SequenceNumber) {
        // The votes of other backups admit a proposal that this one has no room for (R19).
        if self.beyond_window.remove(&sequence) {
            self.try_accept(sequence);
        }
        self.try_fast_commit(sequence);

        let Some(tally) = self.waiting_votes.tally(&self.log, sequence) else { return };
        let has_quorum = tally.prepared_backups().saturating_add(1) >= self.context.members().quorum();
        if has_quorum && tally.slot.own_commit.is_none() {
            if self.delays_commit(sequence) {
                return;
            }
            self.verify_waiting(sequence, StatementKind::Prepare);
        }
        if self.rules().send_commit(sequence) {
            self.times.of_mut(sequence).sent_at = self.context.now.monotonic;
        }
    }

    fn try_fast_commit(&mut self, sequence: SequenceNumber) {
        let Some(tally) = self.waiting_votes.tally(&self.log, sequence) else { return };
        let Some(header) = tally.slot.accepted() else { return };
        let is_unanimous =
            self.context.has_fast_path() && tally.prepare_senders().count() >= self.context.members().replica_count();
        if !is_unanimous || self.ordering.committed_digest(sequence) == Some(header.digest) {
            return;
        }
        self.verify_waiting(sequence, StatementKind::Prepare);
        if self.rules().commit_fast(sequence) {
            self.after_commit(sequence);
        }
    }

    /// Whether to hold back the COMMIT of a slot that could prepare, because nobody may need it (R31).
    fn delays_commit(&mut self, sequence: SequenceNumber) -> bool {
        if !self.context.has_fast_path() {
            return false;
        }
        let Some(tally) = self.waiting_votes.tally(&self.log, sequence) else { return false };
        let Some(header) = tally.slot.accepted() else { return false };
        let since = *self.times.of_mut(sequence).preparable_at.get_or_insert(self.context.now.monotonic);
        if tally.commit_senders(header.view, header.digest).next().is_some() {
            return false;
        }
        if self.ordering.committed(sequence).is_some() {
            return true;
        }
        // A COMMIT could not become durable before this replica's own prepare does.
        let others = tally.prepare_senders().filter(|sender| *sender != self.context.id()).count();
        let awaits_only_own_vote = others.saturating_add(1) == self.context.members().replica_count();
        tally.slot.has_voted_in(header.view) && (awaits_only_own_vote || self.fast_path.wait(&self.context, sequence, since))
    }

    /// Commits the batch if a quorum of commits matches `vote` (R6).
    pub(crate) fn count_commits(&mut self, vote: &Commit) {
        let Some(tally) = self.waiting_votes.tally(&self.log, vote.sequence) else { return };
        let has_quorum = tally.commit_senders(vote.view, vote.digest).count() >= self.context.members().quorum();
        if has_quorum && self.ordering.committed_digest(vote.sequence) != Some(vote.digest) {
            self.verify_waiting(vote.sequence, StatementKind::Commit);
        }
        if self.rules().commit(vote) {
            self.after_commit(vote.sequence);
        }
        // The sender may need the COMMIT that this replica has delayed or skipped (R31).
        self.count_prepares(vote.sequence);
    }

    /// Sends the COMMITs whose wait for the last prepares has ended.
    pub(crate) fn send_delayed_commits(&mut self) {
        for sequence in self.fast_path.take_expired(self.context.now.monotonic) {
            self.count_prepares(sequence);
        }
    }
}
