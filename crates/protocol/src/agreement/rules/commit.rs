//! The third phase: replicas tell each other that a batch is prepared, and a quorum of those messages commits it (R6).
//!
//! One replica's prepared certificate could be missed by a view change. A quorum's cannot, so only then may the batch execute.

use super::Rules;
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Deferred};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use pbft_invariant::invariant;
use pbft_message::{Commit, CommitCertificate, Message, SequenceNumber, Signed, Statement, Verified, View};

impl Rules<'_> {
    /// Sends COMMIT if the batch at `sequence` is prepared. Returns whether it did.
    ///
    /// Keeps *certificates stay* and *durable first*: the certificate is journaled with the vote that promises it.
    pub fn send_commit(&mut self, sequence: SequenceNumber) -> bool {
        let has_sent = self.log.slot(sequence).is_some_and(|slot| slot.own_commit.is_some());
        if has_sent {
            return false;
        }
        let Some(header) = self.proposal_to_vote_for(sequence) else { return false };
        let Some(certificate) = self.prepared(header) else { return false };

        let Some(slot) = self.log.slot_mut(sequence) else { return false };
        let view = self.voter.view;
        invariant!(
            slot.prepared.as_ref().is_none_or(|known| known.view <= view),
            "a prepared certificate never replaces a later view's (R11)"
        );
        let commit = self.voter.signer.sign(Commit { view, sequence, digest: certificate.digest, replica: self.voter.id() });
        slot.prepared = Some(certificate.clone());
        slot.own_commit = Some(commit.clone());

        self.output.record(Record::Prepared(certificate.into_inner()));
        self.output.record(Record::Commit(commit.clone().into_inner()));
        self.output.await_durable(Deferred::Commit(view, sequence));
        self.output.after(Action::Broadcast(Message::Commit(commit.into_inner())));
        true
    }

    /// Counts this replica's own COMMIT, now that it is durable, and returns it.
    pub fn commit_durable(&mut self, view: View, sequence: SequenceNumber) -> Option<Commit> {
        invariant!(view <= self.voter.view, "the view has not decreased since the COMMIT was signed");
        let slot = self.log.slot_mut(sequence)?;
        let commit = slot.own_commit.clone().filter(|commit| commit.view == view)?;
        invariant!(slot.backs_own_commit(), "a COMMIT counts only while its prepared certificate is held (R6)");
        let vote = **commit;
        slot.commits.insert(vote.replica, commit);
        Some(vote)
    }

    /// Logs another replica's COMMIT, of any view. Returns the sender's commit of an earlier view, if this one replaces it.
    pub fn record_commit(&mut self, commit: Verified<Signed<Commit>>) -> Result<Option<Statement>, Rejection> {
        invariant!(commit.replica != self.voter.id(), "a replica's own COMMIT counts only through its journal (R15)");
        let slot = self.log.slot_mut(commit.sequence).ok_or(Rejection::OutsideWatermarks)?;
        if let Some(known) = slot.commits.get(&commit.replica) {
            if known.view == commit.view && known.digest != commit.digest {
                return Err(Rejection::ConflictingVote);
            }
            if known.view >= commit.view {
                return Err(Rejection::Duplicate);
            }
        }
        let replaced = slot.commits.insert(commit.replica, commit);
        Ok(replaced.map(|commit| Statement::Commit(commit.into_inner())))
    }

    /// Commits the batch of `vote` if a quorum of COMMITs matches it, whichever view this replica is in. Returns whether it is new.
    ///
    /// Gives *commits survive*: every quorum of view-changes includes a correct one of these replicas, and so its certificate.
    pub fn commit(&mut self, vote: &Commit) -> bool {
        let Some(slot) = self.log.slot(vote.sequence) else { return false };
        let matching = || slot.commits_for(vote.view, vote.digest);
        if matching().count() < self.members.quorum() {
            return false;
        }
        let Some(certificate) = Verified::<CommitCertificate>::assemble(vote, matching(), self.members) else { return false };
        self.record_committed(certificate)
    }

    /// Journals a commit certificate, which may come from a peer. Returns whether it is new.
    ///
    /// Relies on *commits survive*: two certificates with different batches prove that more than f replicas are faulty.
    pub fn record_committed(&mut self, certificate: Verified<CommitCertificate>) -> bool {
        let sequence = certificate.sequence;
        if let Some(known) = self.ordering.committed_digest(sequence) {
            if known != certificate.digest {
                self.voting.halt(Alarm::TooManyFaults(sequence), self.output);
            }
            return false;
        }
        if sequence <= self.ordering.frontier {
            return false;
        }
        invariant!(
            sequence > self.ordering.dispatched(),
            "no batch is committed in place of one that has gone to the executor (R7)"
        );
        invariant!(
            sequence <= self.log.high().max(self.ordering.frontier.plus(self.members.parameters.log_window)),
            "a commit certificate is at most a window above h or the frontier (R19)"
        );
        self.mark_journal();
        self.bodies.journal(&certificate.digest, self.output);
        self.output.record(Record::Committed((*certificate).clone()));
        self.ordering.committed.insert(sequence, certificate);
        true
    }
}
