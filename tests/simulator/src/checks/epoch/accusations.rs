//! Tracks the provable lies that each correct replica has seen, and checks that it holds evidence of each (R17).

use super::Checker;
use super::view_changes::expected_proposals;
use crate::checks::invariant::Invariant;
use crate::checks::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{
    Checkpoint, Commit, CommitCertificate, Evidence, EvidenceKind, Invalid, Lie, Message, PrePrepare, ReplicaId, SequenceNumber,
    Signed, ViewChange, batch_digest,
};
use pbft_protocol::agreement::{Action, Record, Replica};
use std::collections::BTreeMap;

/// A replica keeps at most this many pieces of evidence of one kind against one peer (R19).
const MAX_EVIDENCE_PER_KIND: usize = 4;
/// The number of recent votes per signer that a replica is certain to remember even though its log cannot hold them.
const MAX_CACHED_VOTES: usize = 8;

impl Checker {
    /// The lies that `message` proves, given the replica's earlier messages. It must be called before the replica handles it.
    pub fn contradictions(&mut self, id: u32, message: &Message, replica: &Replica) -> Vec<Lie> {
        let mut lies = self.conflicting_votes(id, message, replica);
        lies.extend(self.conflicts_with_cached(id, votes_in(message)));
        match message {
            Message::PrePrepare { header, body } => {
                let lie = (header.replica, EvidenceKind::InvalidBatch, header.view);
                lies.extend((!self.is_valid_body(body)).then_some(lie));
            }
            Message::Commit(commit) => {
                let change = self.observed.changes.get(&(id, commit.replica.0)).filter(|change| hides(change, commit));
                lies.extend(change.map(|_| (commit.replica, EvidenceKind::HiddenPrepared, commit.view)));
            }
            Message::Committed { certificate, .. } | Message::Certified(certificate) => {
                lies.extend(self.conflicting_commits_in(id, certificate, replica))
            }
            Message::Checkpoint(checkpoint) => self.compare_checkpoints(id, checkpoint, replica),
            Message::ViewChange(change) => lies.extend(self.lies_in_change(id, change, replica)),
            Message::NewView(new_view) => {
                let known = self.observed.new_views.get(&id).filter(|known| known.view == new_view.view);
                if known == Some(new_view) {
                    return lies;
                }
                let opening = Vote::signed_in(message).into_iter().filter(|(_, vote)| vote.is_agreement());
                lies.extend(self.conflicts_with_cached(id, opening));
                lies.extend(new_view.view_changes.iter().flat_map(|change| self.lies_in_change(id, change, replica)));
                lies.extend(known.map(|_| (new_view.replica, EvidenceKind::TwoNewViews, new_view.view)));
                let proposed: BTreeMap<SequenceNumber, Digest> =
                    new_view.pre_prepares.iter().map(|header| (header.sequence, header.digest)).collect();
                let follows = expected_proposals(new_view).1 == proposed;
                lies.extend((!follows).then_some((new_view.replica, EvidenceKind::FalseNewView, new_view.view)));
            }
            _ => {}
        }
        lies
    }

    /// Checks that a correctly signed proposal is not refused during verification, even if its body is invalid. The replica needs
    /// it as evidence (R4).
    pub fn refused(&mut self, sender: ReplicaId, message: &Message, invalid: &Invalid) {
        if matches!(message, Message::Prepare { .. } | Message::Commit(_)) {
            self.forgers.insert(sender.0);
        }
        let Message::PrePrepare { header, body } = message else { return };
        let is_own = header.replica == sender && batch_digest(body) == header.digest;
        let is_signed = is_own && self.authenticator.verify_header(**header, header.signature()).is_ok();
        self.expect(!is_signed, Invariant::ContradictionsAreAccused, || {
            format!("the signed proposal {} of replica {sender} in view {} was refused: {invalid}", header.sequence, header.view)
        });
    }

    /// The lies proved by votes that conflict with known votes in the replica's current view and log window.
    fn conflicting_votes(&self, id: u32, message: &Message, replica: &Replica) -> Vec<Lie> {
        let mut lies = Vec::new();
        for (signer, vote) in votes_in(message).filter(|(_, vote)| self.is_kept(vote, replica)) {
            let known = self.observed.votes.get(&(id, signer, vote.kind, vote.sequence));
            if vote.view == replica.view() && known.is_some_and(|known| known.0 == vote.view && known.1 != vote.digest) {
                lies.push(twice(signer, &vote));
            }
            if vote.kind != VoteKind::Commit && self.is_equivocation(id, message, &vote) {
                lies.push((self.genesis.primary(vote.view), EvidenceKind::TwoPrePrepares, vote.view));
            }
        }
        lies
    }

    /// The lies proved by votes that conflict with votes in the equivocation cache.
    fn conflicts_with_cached(&self, id: u32, votes: impl Iterator<Item = (u32, Vote)>) -> Vec<Lie> {
        let again = votes.filter(|(signer, vote)| {
            let slot = |vote: &Vote| (vote.kind, vote.view, vote.sequence);
            let mut known = self.observed.cached_votes.get(&(id, *signer)).into_iter().flatten();
            known.any(|known| slot(known) == slot(vote) && known.digest != vote.digest)
        });
        again.map(|(signer, vote)| twice(signer, &vote)).collect()
    }

    /// The lies proved by votes in a commit certificate that conflict with votes that the replica holds.
    fn conflicting_commits_in(&self, id: u32, certificate: &CommitCertificate, replica: &Replica) -> Vec<Lie> {
        let CommitCertificate { view, sequence, digest, commits } = certificate;
        let (kind, _) = self.votes_needed_by(certificate);
        // Entering a view drops the prepares of earlier ones.
        if kind == VoteKind::Prepare && *view != replica.view() {
            return Vec::new();
        }
        let differs = |signer: &ReplicaId| {
            let known = self.observed.votes.get(&(id, signer.0, kind, *sequence));
            *sequence > replica.low_watermark() && known.is_some_and(|known| known.0 == *view && known.1 != *digest)
        };
        let again = commits.iter().map(|(signer, _)| *signer).filter(differs);
        again.map(|signer| (signer, kind.equivocation(), *view)).collect()
    }

    /// Two checkpoints of one signer at one sequence number are not evidence of a lie, but must raise an alarm.
    fn compare_checkpoints(&mut self, id: u32, checkpoint: &Checkpoint, replica: &Replica) {
        let (low, parameters) = (replica.low_watermark(), &self.genesis.parameters);
        let Checkpoint { sequence, digest, replica: signer } = *checkpoint;
        let in_window = sequence > low && sequence <= low.plus(parameters.log_window);
        if !in_window || !sequence.0.is_multiple_of(parameters.checkpoint_interval) {
            return;
        }
        if *self.observed.checkpoints.entry((id, signer.0, sequence)).or_insert(digest) != digest {
            self.observed.pending_alarms.insert((id, signer.0, sequence));
        }
    }

    /// Records that a correct replica raised the alarm for conflicting checkpoints.
    pub(super) fn checkpoint_alarm_raised(&mut self, id: u32, signer: u32, sequence: SequenceNumber) {
        self.observed.pending_alarms.remove(&(id, signer, sequence));
    }

    /// Whether the replica now knows two different proposals of the primary, at least one from inside a prepare (R5).
    fn is_equivocation(&self, id: u32, message: &Message, vote: &Vote) -> bool {
        let primary = self.genesis.primary(vote.view);
        let differs = |signer: u32, kind: VoteKind| {
            let known = self.observed.votes.get(&(id, signer, kind, vote.sequence));
            known.is_some_and(|known| known.0 == vote.view && known.1 != vote.digest)
        };
        let by_correct = || {
            let mut backups = self.genesis.replica_ids().filter(|backup| *backup != primary && backup.0 != id);
            backups.any(|backup| self.is_correct(backup.0) && differs(backup.0, VoteKind::Prepare))
        };
        match message {
            Message::PrePrepare { .. } => by_correct(),
            Message::Prepare { pre_prepare, .. } if differs(primary.0, VoteKind::PrePrepare) || by_correct() => {
                let header = PrePrepare { view: vote.view, sequence: vote.sequence, digest: vote.digest, replica: primary };
                self.authenticator.verify_header(header, *pre_prepare).is_ok()
            }
            _ => false,
        }
    }

    /// The lies in a view-change message: a second message for its view, hidden prepared batches, or conflicting votes.
    fn lies_in_change(&self, id: u32, change: &Signed<ViewChange>, replica: &Replica) -> Vec<Lie> {
        let known = self.observed.changes.get(&(id, change.replica.0));
        if known == Some(change) {
            return Vec::new();
        }
        let mut others = known.into_iter().chain(self.observed.replaced.get(&(id, change.replica.0)));
        let second = others.any(|known| known.view == change.view && **known != **change);
        let second = second.then_some((change.replica, EvidenceKind::TwoViewChanges, change.view));
        let low = change.stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
        let hidden = self.observed.commits_of(id, change.replica.0).find(|(sequence, view)| {
            let reported = change.certificates().any(|prepared| prepared.sequence == *sequence && prepared.view >= *view);
            change.view > *view && low.max(replica.low_watermark()) < *sequence && !reported
        });
        let hidden = hidden.map(|(_, view)| (change.replica, EvidenceKind::HiddenPrepared, view));
        second.into_iter().chain(hidden).chain(self.conflicting_votes_in(id, change, replica)).collect()
    }

    /// Compares a view-change message's certificates with the votes from the last view that the replica entered.
    fn conflicting_votes_in(&self, id: u32, change: &ViewChange, replica: &Replica) -> Vec<Lie> {
        let (entered, low) = (self.replicas[id as usize].known.entered, replica.low_watermark());
        let compared = change.certificates().filter(|certificate| certificate.view == entered && certificate.sequence > low);
        let lies = compared.flat_map(|certificate| {
            let differs = |signer: ReplicaId, kind: VoteKind| {
                let known = self.observed.votes.get(&(id, signer.0, kind, certificate.sequence));
                known.is_some_and(|known| known.0 == entered && known.1 != certificate.digest)
            };
            let primary = self.genesis.primary(entered);
            let proposed = differs(primary, VoteKind::PrePrepare).then_some((primary, EvidenceKind::TwoPrePrepares, entered));
            let signers = certificate.prepares.iter().map(|(signer, _)| *signer);
            let prepared = signers.filter(move |signer| differs(*signer, VoteKind::Prepare));
            proposed.into_iter().chain(prepared.map(move |signer| (signer, EvidenceKind::TwoPrepares, entered)))
        });
        lies.collect()
    }

    /// Whether the replica stores this vote in its log. For a future view it stores only commits, replacing older ones.
    fn is_kept(&self, vote: &Vote, replica: &Replica) -> bool {
        let Vote { kind, view, sequence, .. } = *vote;
        let low = replica.low_watermark();
        let inside = sequence > low && sequence <= low.plus(self.genesis.parameters.log_window);
        let current = view == replica.view() || (view > replica.view() && kind == VoteKind::Commit);
        inside && replica.is_active() && current
    }

    /// The votes that the replica will store if it accepts `message`. Pass them to [`Self::handled`] if it does.
    pub fn votes_to_keep(&self, message: &Message, replica: &Replica) -> Vec<(u32, Vote)> {
        votes_in(message).filter(|(_, vote)| self.is_kept(vote, replica)).collect()
    }

    /// Records that the replica accepted a message.
    pub fn handled(&mut self, id: u32, from: ReplicaId, message: &Message, votes: Vec<(u32, Vote)>) {
        for (signer, vote) in votes {
            self.observed.votes.insert((id, signer, vote.kind, vote.sequence), (vote.view, vote.digest));
        }
        match message {
            Message::ViewChange(change) => {
                let key = (id, change.replica.0);
                let earlier = self.observed.changes.insert(key, change.clone());
                self.observed.replaced.extend(earlier.map(|earlier| (key, earlier)));
            }
            Message::NewView(new_view) => {
                let left = self.observed.new_views.insert(id, new_view.clone());
                left.into_iter().for_each(|left| _ = self.observed.replaced.remove(&(id, left.replica.0)));
            }
            Message::Heartbeat { view, .. } => self.handled_heartbeat(id, from, *view),
            _ => {}
        }
    }

    /// Records that the replica rejected a message from its log and keeps it only in the equivocation cache.
    pub fn cached(&mut self, id: u32, message: &Message) {
        if let Message::ViewChange(_) | Message::NewView(_) = message {
            Vote::signed_in(message).iter().for_each(|(signer, _)| _ = self.observed.replaced.remove(&(id, *signer)));
        }
        for (signer, vote) in votes_in(message) {
            let known = self.observed.cached_votes.entry((id, signer)).or_default();
            if known.contains(&vote) {
                continue;
            }
            known.push_back(vote);
            if known.len() > MAX_CACHED_VOTES {
                known.pop_front();
            }
        }
    }

    /// Checks that the replica holds evidence of `lies` after it has handled the message that proves them.
    pub fn expect_accused(&mut self, id: u32, lies: &[Lie], replica: &Replica) {
        let unreported = self.observed.pending_alarms.iter().find(|(observer, ..)| *observer == id).copied();
        self.expect(unreported.is_none(), Invariant::ContradictionsAreAccused, || {
            format!("replica {id} raised no alarm for conflicting checkpoints: {unreported:?}")
        });
        for lie in lies {
            let (liar, kind, view) = *lie;
            let proofs = replica.evidence().iter().map(|evidence| evidence.lie());
            let alike: Vec<Lie> = proofs.filter(|(accused, of, _)| (*accused, *of) == (liar, kind)).collect();
            // One view-change message may hide batches of several views, but yields only one piece of evidence.
            let is_proof = |known: &Lie| known.2 == view || kind == EvidenceKind::HiddenPrepared;
            let proven = alike.iter().any(is_proof) || alike.len() >= MAX_EVIDENCE_PER_KIND;
            self.expect(proven, Invariant::ContradictionsAreAccused, || {
                format!("replica {id} saw replica {liar} lie in view {view}, but holds no evidence of {}", kind.name())
            });
            let awaits_it = view == replica.view() && !replica.is_active() && replica.non_voting_reason().is_none();
            let is_content = awaits_it && !self.wishes_to_leave(id, view);
            self.expect(kind != EvidenceKind::FalseNewView || !is_content, Invariant::ProvenPrimariesAreLeft, || {
                format!("replica {id} still waits for replica {liar} to open view {view} after its false new-view")
            });
        }
    }

    /// Checks that all the replica's evidence has been passed to its journal, so that it survives a restart.
    pub(super) fn expect_evidence_recorded(&mut self, id: u32, replica: &Replica) {
        let known = &self.replicas[id as usize].known.evidence;
        let lost = replica.evidence().iter().map(|evidence| evidence.lie()).find(|lie| !known.contains(lie));
        self.expect(lost.is_none(), Invariant::DurableBeforeSaid, || {
            format!("replica {id} holds evidence of {lost:?} that is not in its journal")
        });
    }

    /// Checks that the actions released by a journal write broadcast any evidence in that write.
    pub fn expect_spread(&mut self, id: u32, records: &[Record], actions: &[Action]) {
        let new = records.iter().filter_map(|record| match record {
            Record::Evidence(evidence) => Some(evidence),
            _ => None,
        });
        let is_broadcast = |evidence: &Evidence| {
            actions.iter().any(|action| matches!(action, Action::Broadcast(Message::Evidence(reported)) if reported == evidence))
        };
        if let Some(evidence) = new.into_iter().find(|evidence| !is_broadcast(evidence)) {
            self.fail(Invariant::EvidenceIsEverywhere, || {
                format!("replica {id} does not broadcast its evidence of {:?}", evidence.lie())
            });
        }
    }

    /// Records that a correct replica must send its evidence to a newly connected peer, which may have missed the broadcast.
    pub fn connected(&mut self, id: u32, peer: u32, replica: &Replica) {
        self.observed.unsent.extend(replica.evidence().iter().map(|evidence| (id, peer, evidence.lie())));
    }

    pub(super) fn evidence_sent(&mut self, id: u32, peer: u32, lie: Lie) {
        self.observed.unsent.remove(&(id, peer, lie));
    }

    /// A peer to which the replica has yet to send evidence, and the lie that it proves.
    pub fn unsent_evidence(&self, id: u32) -> Option<(u32, Lie)> {
        self.observed.unsent.iter().find(|(replica, ..)| *replica == id).map(|(_, peer, lie)| (*peer, *lie))
    }

    /// The replicas against which this replica has recorded evidence.
    pub fn proven_to(&self, id: u32) -> impl Iterator<Item = ReplicaId> {
        self.replicas[id as usize].known.evidence.iter().map(|(liar, ..)| *liar)
    }
}

/// The pre-prepare, prepare and commit votes in a message. The proposals in a new-view message are handled separately.
fn votes_in(message: &Message) -> impl Iterator<Item = (u32, Vote)> {
    let votes = if matches!(message, Message::NewView(_)) { Vec::new() } else { Vote::signed_in(message) };
    votes.into_iter().filter(|(_, vote)| vote.is_agreement())
}

/// The lie that `signer` commits by casting `vote` after a conflicting one.
const fn twice(signer: u32, vote: &Vote) -> Lie {
    (ReplicaId(signer), vote.kind.equivocation(), vote.view)
}

/// Whether a view-change message omits a batch for which its sender signed `commit`.
pub(super) fn hides(change: &ViewChange, commit: &Commit) -> bool {
    let low = change.stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
    let reported = change.certificates().any(|prepared| prepared.sequence == commit.sequence && prepared.view >= commit.view);
    change.view > commit.view && low < commit.sequence && !reported
}
