//! Detecting a journal that has lost votes, by asking peers after a restart (R16).
//!
//! A rolled-back journal just ends early, which cannot be detected locally. Peers can detect it, because every vote was durable
//! before it was sent. So a restarted replica asks them for its highest votes. Until a quorum, including itself, has responded,
//! it serves peers but neither votes nor follows, so that its state stays as the journal had it and can be compared.
//!
//! The journal is ordered, so only a vote that would lie beyond its end proves a loss. Votes in views that the replica has left,
//! and at or below h, are not checked: it left the view, or moved h, while it still had all those votes.

use crate::agreement::context::Context;
use crate::agreement::rules::checkpoint::Checkpoints;
use crate::agreement::rules::log::{Log, Slot};
use crate::agreement::rules::view_change::ViewChanges;
use crate::agreement::status::respond::Responder;
use pbft_message::{Commit, Prepare, ReplicaId, SequenceNumber, Signed, Statement, Verified, View, Votes};

/// Compares the votes that peers report with those that the journal has kept.
pub(crate) struct RollbackCheck<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub checkpoints: &'a Checkpoints,
    pub view_changes: &'a ViewChanges,
}

impl RollbackCheck<'_> {
    /// Whether `votes` include a vote of this replica that lies beyond the end of its journal. An ordinary restart never causes
    /// this: every vote is durable before it is sent, and compaction keeps the view, its votes above h and the checkpoints above h.
    pub fn has_lost_votes(&self, votes: &Votes) -> bool {
        let id = self.context.id();
        let Votes { pre_prepare, prepare, commit, checkpoint, view_change, new_view } = votes;
        let opened = |view: View| view < self.context.view() || (view == self.context.view() && self.has_opened());
        let pre_prepare = pre_prepare.as_ref().is_some_and(|header| header.replica == id && !opened(header.view));
        let new_view = new_view.as_ref().is_some_and(|new_view| new_view.replica == id && !opened(new_view.view));
        let view_change = view_change.as_ref().is_some_and(|change| change.replica == id && change.view > self.context.view());
        let prepare = prepare.as_ref().filter(|prepare| prepare.replica == id).is_some_and(|lost| {
            let is_known = |own: &Verified<Signed<Prepare>>| (own.view, own.digest) == (lost.view, lost.digest);
            self.has_lost_vote(lost.view, lost.sequence, |slot| slot.own_prepare.as_ref().is_some_and(is_known))
        });
        let commit = commit.as_ref().filter(|commit| commit.replica == id).is_some_and(|lost| {
            let is_known = |own: &Verified<Signed<Commit>>| (own.view, own.digest) == (lost.view, lost.digest);
            self.has_lost_vote(lost.view, lost.sequence, |slot| slot.own_commit.as_ref().is_some_and(is_known))
        });
        let checkpoint = checkpoint.as_ref().filter(|checkpoint| checkpoint.replica == id).is_some_and(|lost| {
            let own = self.checkpoints.own().get(&lost.sequence);
            lost.sequence > self.log.low() && own.is_none_or(|own| own.digest != lost.digest)
        });
        pre_prepare || prepare || commit || checkpoint || view_change || new_view
    }

    fn has_lost_vote(&self, view: View, sequence: SequenceNumber, knows: impl Fn(&Slot) -> bool) -> bool {
        if view != self.context.view() {
            return view > self.context.view();
        }
        sequence > self.log.low() && !(self.context.is_active() && self.log.slot(sequence).is_some_and(knows))
    }

    /// Whether this replica may have proposed in the current view.
    fn has_opened(&self) -> bool {
        self.context.voter.has_opened_view() || self.view_changes.built().is_some()
    }
}

impl Responder<'_> {
    /// The highest votes held from `peer`, including those in certificates, which survive a restart of this replica.
    pub fn votes_of(&self, peer: ReplicaId) -> Votes {
        let mut votes = self.peers.get(&peer).map(|peer| peer.votes.clone()).unwrap_or_default();
        let prepared = self.log.slots().filter_map(|(_, slot)| slot.prepared.as_ref()).filter_map(|one| one.prepare_of(peer));
        prepared.for_each(|prepare| votes.note_prepare(&prepare));
        let committed = self.ordering.committed_above(SequenceNumber::GENESIS);
        for vote in committed.filter_map(|certificate| certificate.vote_of(peer, self.context.members())) {
            match vote {
                Statement::Prepare(prepare) => votes.note_prepare(&prepare),
                Statement::Commit(commit) => votes.note_commit(&commit),
                _ => {}
            }
        }
        // The epoch's first certificate was signed in the previous one.
        let stable = self.checkpoints.stable().filter(|stable| stable.sequence > self.context.chain().start());
        let stable = stable.and_then(|stable| stable.checkpoint_of(peer));
        stable.iter().for_each(|checkpoint| votes.note_checkpoint(checkpoint));
        let current = self.view_changes.current();
        let cited = current.and_then(|new_view| new_view.view_changes.iter().find(|change| change.replica == peer));
        cited.into_iter().for_each(|change| votes.note_view_change(change));
        self.view_changes.received().get(&peer).into_iter().for_each(|change| votes.note_view_change(change));
        current.filter(|new_view| new_view.replica == peer).into_iter().for_each(|new_view| votes.note_new_view(new_view));
        votes
    }
}
