//! Detecting a journal that has lost votes, by asking peers after a restart (R16).
//!
//! A rolled-back journal just ends early, which cannot be detected locally. Peers can detect it, because every vote was durable
//! before it was sent. So a restarted replica asks them for its highest votes. Until a quorum, including itself, has responded,
//! it serves peers but neither votes nor follows, so that its state stays as the journal had it and can be compared.
//!
//! The journal is ordered, so only a vote that would lie beyond its end proves a loss. Votes in views that the replica has left,
//! and at or below h, are not checked: it left the view, or moved h, while it still had all those votes.

use crate::agreement::alarm::Alarm;
use crate::agreement::effects::Event;
use crate::agreement::ordering::log::Slot;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{Commit, Prepare, RecoveryResponse, ReplicaId, SequenceNumber, Signed, Verified, VerifiedMessage, View, Votes};

impl Replica {
    /// Whether fewer than a quorum, counting this replica, have reported its earlier votes.
    pub(crate) fn is_recovering(&self) -> bool {
        let answered = self.voting.recovery.as_ref().map(|recovery| recovery.answered.len().saturating_add(1));
        answered.is_some_and(|answered| answered < self.genesis().quorum())
    }

    /// Whether a recovering replica handles this message: responses, peers' queries, and evidence, which is sent only once.
    pub(crate) const fn accepts_while_recovering(message: &VerifiedMessage) -> bool {
        matches!(
            message,
            VerifiedMessage::Witness(_)
                | VerifiedMessage::Status(_)
                | VerifiedMessage::FetchBody { .. }
                | VerifiedMessage::Body(_)
                | VerifiedMessage::HandOffs(_)
                | VerifiedMessage::Evidence(_)
        )
    }

    /// Records the sender's highest votes, even if the message is then rejected.
    pub(crate) fn record_votes(&mut self, from: ReplicaId, message: &VerifiedMessage) {
        let Some(votes) = self.peers.get_mut(&from).map(|peer| &mut peer.votes) else { return };
        match message {
            VerifiedMessage::PrePrepare { header, .. } => votes.note_pre_prepare(header),
            VerifiedMessage::Prepare { prepare, .. } => votes.note_prepare(prepare),
            VerifiedMessage::Commit(commit) => votes.note_commit(commit),
            VerifiedMessage::Checkpoint(checkpoint) => votes.note_checkpoint(checkpoint),
            _ => {}
        }
    }

    /// The highest votes held from `peer`, including those in certificates, which survive a restart of this replica.
    pub(crate) fn votes_of(&self, peer: ReplicaId) -> Votes {
        let mut votes = self.peers.get(&peer).map(|peer| peer.votes.clone()).unwrap_or_default();
        let prepared = self.log.slots().filter_map(|(_, slot)| slot.prepared.as_ref()).filter_map(|one| one.prepare_of(peer));
        prepared.for_each(|prepare| votes.note_prepare(&prepare));
        let committed = self.ordering.committed_above(SequenceNumber::GENESIS);
        let committed = committed.filter_map(|(_, committed)| committed.certificate.commit_of(peer));
        committed.for_each(|commit| votes.note_commit(&commit));
        // The epoch's first certificate was signed in the previous one.
        let stable = self.checkpoints.stable.as_ref().filter(|stable| stable.sequence > self.chain().start());
        let stable = stable.and_then(|stable| stable.checkpoint_of(peer));
        stable.iter().for_each(|checkpoint| votes.note_checkpoint(checkpoint));
        let current = self.view_changes.current.as_ref();
        let cited = current.and_then(|new_view| new_view.view_changes.iter().find(|change| change.replica == peer));
        cited.into_iter().for_each(|change| votes.note_view_change(change));
        self.view_changes.received.get(&peer).into_iter().for_each(|change| votes.note_view_change(change));
        current.filter(|new_view| new_view.replica == peer).into_iter().for_each(|new_view| votes.note_new_view(new_view));
        votes
    }

    pub(crate) fn on_recovery_response(&mut self, from: ReplicaId, response: &RecoveryResponse) -> Result<(), Rejection> {
        let waited = self.is_recovering();
        let Some(recovery) = &mut self.voting.recovery else { return Err(Rejection::Unsolicited) };
        let is_answer = response.asked == recovery.asked;
        if is_answer {
            recovery.answered.insert(from);
        }
        if self.has_lost_votes(&response.votes) {
            self.halt(Alarm::RolledBack(from));
        }
        if waited && !self.is_recovering() {
            self.report(Event::Recovered);
            self.resume_voting();
            // Peers that have just responded sent no batches, and ignore a status until their rate limit allows another answer.
            self.timers.set(Timer::Status, self.now.monotonic.saturating_add(self.answer_gap()));
        }
        if is_answer { Ok(()) } else { Err(Rejection::Stale) }
    }

    /// Whether `votes` include a vote of this replica that lies beyond the end of its journal. An ordinary restart never causes
    /// this: every vote is durable before it is sent, and compaction keeps the view, its votes above h and the checkpoints above h.
    fn has_lost_votes(&self, votes: &Votes) -> bool {
        let id = self.id();
        let Votes { pre_prepare, prepare, commit, checkpoint, view_change, new_view } = votes;
        let opened = |view: View| view < self.view || (view == self.view && self.has_opened());
        let pre_prepare = pre_prepare.as_ref().is_some_and(|header| header.replica == id && !opened(header.view));
        let new_view = new_view.as_ref().is_some_and(|new_view| new_view.replica == id && !opened(new_view.view));
        let view_change = view_change.as_ref().is_some_and(|change| change.replica == id && change.view > self.view);
        let prepare = prepare.as_ref().filter(|prepare| prepare.replica == id).is_some_and(|lost| {
            let is_known = |own: &Verified<Signed<Prepare>>| (own.view, own.digest) == (lost.view, lost.digest);
            self.has_lost_vote(lost.view, lost.sequence, |slot| slot.own_prepare.as_ref().is_some_and(is_known))
        });
        let commit = commit.as_ref().filter(|commit| commit.replica == id).is_some_and(|lost| {
            let is_known = |own: &Verified<Signed<Commit>>| (own.view, own.digest) == (lost.view, lost.digest);
            self.has_lost_vote(lost.view, lost.sequence, |slot| slot.own_commit.as_ref().is_some_and(is_known))
        });
        let checkpoint = checkpoint.as_ref().filter(|checkpoint| checkpoint.replica == id).is_some_and(|lost| {
            let own = self.checkpoints.own.get(&lost.sequence);
            lost.sequence > self.log.low() && own.is_none_or(|own| own.digest != lost.digest)
        });
        pre_prepare || prepare || commit || checkpoint || view_change || new_view
    }

    fn has_lost_vote(&self, view: View, sequence: SequenceNumber, knows: impl Fn(&Slot) -> bool) -> bool {
        if view != self.view {
            return view > self.view;
        }
        sequence > self.log.low() && !(self.active && self.log.slot(sequence).is_some_and(knows))
    }

    /// Whether this replica may have proposed in the current view.
    fn has_opened(&self) -> bool {
        self.view_changes.opened == Some(self.view) || self.view_changes.built.is_some()
    }
}
