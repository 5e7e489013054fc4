//! Counting a slot's votes, and taking the step that they allow: sending COMMIT, or committing on either path (R5, R6, R31).

use super::unverified::UnverifiedVote;
use crate::Now;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use pbft_message::{Commit, CommitCertificate, ReplicaId, SequenceNumber, Statement, StatementKey, StatementKind, Verified};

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

    /// Commits the batch if all replicas have sent PREPARE. Sends COMMIT if it is prepared and that round is needed.
    pub(crate) fn count_prepares(&mut self, sequence: SequenceNumber) {
        // The votes of other backups admit a proposal that this one has no room for (R19).
        if self.ordering.beyond_window.remove(&sequence) {
            self.try_accept(sequence);
        }
        self.try_fast_commit(sequence);
        let quorum = self.context.genesis().quorum();
        if self.log.slot(sequence).is_some_and(|slot| slot.own_commit.is_none() && slot.can_prepare(quorum)) {
            if self.voter().delays_commit(sequence) {
                return;
            }
            self.vote_verifier().verify_waiting(sequence, StatementKind::Prepare);
        }
        self.voter().try_prepared(sequence);
    }

    fn try_fast_commit(&mut self, sequence: SequenceNumber) {
        let Some(slot) = self.log.slot(sequence) else { return };
        let Some(header) = slot.accepted().map(|header| ***header) else { return };
        let is_unanimous = self.context.has_fast_path() && slot.prepare_senders().count() >= self.context.genesis().replica_count();
        if !is_unanimous || self.ordering.committed_digest(sequence) == Some(header.digest) {
            return;
        }
        self.vote_verifier().verify_waiting(sequence, StatementKind::Prepare);
        let prepares = self.log.slot(sequence).into_iter().flat_map(|slot| slot.prepares.values()).map(|(prepare, _)| prepare);
        if let Some(certificate) = Verified::<CommitCertificate>::assemble_fast(&header, prepares, self.context.genesis()) {
            self.learn_committed(certificate);
        }
    }

    /// Commits the batch if a quorum of commits matches `vote`, whichever view this replica is in (R6).
    pub(super) fn count_commits(&mut self, vote: &Commit) {
        let matching = self.log.slot(vote.sequence).map_or(0, |slot| slot.commit_senders(vote.view, vote.digest).count());
        if matching >= self.context.genesis().quorum() && self.ordering.committed_digest(vote.sequence) != Some(vote.digest) {
            self.vote_verifier().verify_waiting(vote.sequence, StatementKind::Commit);
        }
        let Some(slot) = self.log.slot(vote.sequence) else { return };
        if let Some(certificate) = Verified::<CommitCertificate>::assemble(vote, slot.commits.values(), self.context.genesis()) {
            self.learn_committed(certificate);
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
