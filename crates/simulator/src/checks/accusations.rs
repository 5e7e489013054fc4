//! Who lied before a correct replica's eyes, as the checker sees it (R17): each of its lies must be proven there.

use super::checker::Checker;
use super::invariant::Invariant;
use super::view_changes::expected_proposals;
use super::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{
    Checkpoint, Commit, CommitCertificate, Evidence, EvidenceKind, Invalid, Lie, Message, NewView, PrePrepare, ReplicaId,
    SequenceNumber, Signed, View, ViewChange, batch_digest,
};
use pbft_protocol::agreement::{Action, Record, Replica};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// So many pieces of evidence of one kind against one replica are enough (R19).
const MAX_EVIDENCE_PER_KIND: usize = 4;
/// So many votes of one replica that have no place in the log are remembered for certain.
const MAX_CACHED_VOTES: usize = 8;

/// What replicas have taken in since they started, as they must still know it.
#[derive(Default)]
pub struct Observed {
    /// By replica, signer, kind and number: what was signed.
    votes: BTreeMap<(u32, u32, VoteKind, SequenceNumber), (View, Digest)>,
    /// By replica and signer: the last votes that it had no place for.
    cached_votes: BTreeMap<(u32, u32), VecDeque<Vote>>,
    /// By replica and signer: the view-change of the highest view.
    pub(super) changes: BTreeMap<(u32, u32), Signed<ViewChange>>,
    /// The one before, if nothing else of that signer has come since that is kept in the same place.
    replaced: BTreeMap<(u32, u32), Signed<ViewChange>>,
    /// By replica, signer and number: the state that was signed.
    checkpoints: BTreeMap<(u32, u32, SequenceNumber), Digest>,
    /// Who is to be told that a signer has two states for one number.
    pending_alarms: BTreeSet<(u32, u32, SequenceNumber)>,
    /// By replica: the new-view that it entered its view with.
    new_views: BTreeMap<u32, Signed<NewView>>,
    /// By replica and peer: what evidence the one is to tell the other, since there is a connection.
    unsent: BTreeSet<(u32, u32, Lie)>,
    /// Which bodies keep to R4.
    pub(super) valid_bodies: BTreeMap<Digest, bool>,
}

impl Observed {
    /// A replica that starts anew knows what its journal says, and that is less.
    pub fn forget(&mut self, id: u32) {
        self.votes.retain(|(replica, ..), _| *replica != id);
        self.cached_votes.retain(|(replica, _), _| *replica != id);
        self.changes.retain(|(replica, _), _| *replica != id);
        self.replaced.retain(|(replica, _), _| *replica != id);
        self.checkpoints.retain(|(replica, ..), _| *replica != id);
        self.pending_alarms.retain(|(replica, ..)| *replica != id);
        self.new_views.remove(&id);
        self.unsent.retain(|(replica, ..)| *replica != id);
    }

    fn commits_of(&self, id: u32, signer: u32) -> impl Iterator<Item = (SequenceNumber, View)> {
        let commits =
            (id, signer, VoteKind::Commit, SequenceNumber::GENESIS)..=(id, signer, VoteKind::Commit, SequenceNumber(u64::MAX));
        self.votes.range(commits).map(|((.., sequence), (view, _))| (*sequence, *view))
    }
}

impl Checker {
    /// The lies that this message shows, with what the replica has taken in since it started. Before the replica handles it.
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
            Message::Committed { certificate, .. } => lies.extend(self.conflicting_commits_in(id, certificate, replica)),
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

    /// What a primary proposed under its signature proves something, whatever the body is (R4): it is not refused before that is seen.
    pub fn refused(&mut self, sender: ReplicaId, message: &Message, invalid: &Invalid) {
        let Message::PrePrepare { header, body } = message else { return };
        let is_own = header.replica == sender && batch_digest(body) == header.digest;
        let is_signed = is_own && self.authenticator.verify_header(**header, header.signature()).is_ok();
        self.expect(!is_signed, Invariant::ContradictionsAreAccused, || {
            format!("what replica {sender} signed as {} in view {} is refused: {invalid}", header.sequence, header.view)
        });
    }

    /// Votes for another digest than the one that is known, in the replica's view and window.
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

    /// Votes for another digest than one that had no place in the log.
    fn conflicts_with_cached(&self, id: u32, votes: impl Iterator<Item = (u32, Vote)>) -> Vec<Lie> {
        let again = votes.filter(|(signer, vote)| {
            let slot = |vote: &Vote| (vote.kind, vote.view, vote.sequence);
            let mut known = self.observed.cached_votes.get(&(id, *signer)).into_iter().flatten();
            known.any(|known| slot(known) == slot(vote) && known.digest != vote.digest)
        });
        again.map(|(signer, vote)| twice(signer, &vote)).collect()
    }

    /// Commits in a certificate for another digest than those that the replica holds.
    fn conflicting_commits_in(&self, id: u32, certificate: &CommitCertificate, replica: &Replica) -> Vec<Lie> {
        let CommitCertificate { view, sequence, digest, commits } = certificate;
        let differs = |signer: &ReplicaId| {
            let known = self.observed.votes.get(&(id, signer.0, VoteKind::Commit, *sequence));
            *sequence > replica.low_watermark() && known.is_some_and(|known| known.0 == *view && known.1 != *digest)
        };
        let again = commits.iter().map(|(signer, _)| *signer).filter(differs);
        again.map(|signer| (signer, EvidenceKind::TwoCommits, *view)).collect()
    }

    /// Two states of one signer for one number are no lie, but an alarm.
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

    /// A correct replica says that a signer has two states for one number.
    pub(super) fn checkpoint_alarm_raised(&mut self, id: u32, signer: u32, sequence: SequenceNumber) {
        self.observed.pending_alarms.remove(&(id, signer, sequence));
    }

    /// Whether a primary's proposal and another one that a prepare carries with it now meet at a replica (R5).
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

    /// What it reports is compared with the commits above h.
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
            let reported = change.prepared.iter().any(|prepared| prepared.sequence == *sequence && prepared.view >= *view);
            change.view > *view && low.max(replica.low_watermark()) < *sequence && !reported
        });
        let hidden = hidden.map(|(_, view)| (change.replica, EvidenceKind::HiddenPrepared, view));
        second.into_iter().chain(hidden).chain(self.conflicting_votes_in(id, change, replica)).collect()
    }

    /// Its certificates are compared with what came in the view that the replica entered last, whose votes it still holds.
    fn conflicting_votes_in(&self, id: u32, change: &ViewChange, replica: &Replica) -> Vec<Lie> {
        let (entered, low) = (self.replicas[id as usize].known.entered, replica.low_watermark());
        let compared = change.prepared.iter().filter(|certificate| certificate.view == entered && certificate.sequence > low);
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

    /// Whether a replica keeps a vote. Of a view that is not entered yet only a commit is kept, in the place of a lower one.
    fn is_kept(&self, vote: &Vote, replica: &Replica) -> bool {
        let Vote { kind, view, sequence, .. } = *vote;
        let low = replica.low_watermark();
        let inside = sequence > low && sequence <= low.plus(self.genesis.parameters.log_window);
        let current = view == replica.view() || (view > replica.view() && kind == VoteKind::Commit);
        inside && replica.is_active() && current
    }

    /// The replica is about to take this in, unless it rejects it: then what is returned is to be given to [`Self::took`].
    pub fn votes_to_keep(&self, message: &Message, replica: &Replica) -> Vec<(u32, Vote)> {
        votes_in(message).filter(|(_, vote)| self.is_kept(vote, replica)).collect()
    }

    /// The replica took this in.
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

    /// The replica has no place for this, and remembers it only to compare.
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

    /// After the replica has handled what shows these lies.
    pub fn expect_accused(&mut self, id: u32, lies: &[Lie], replica: &Replica) {
        let unreported = self.observed.pending_alarms.iter().find(|(observer, ..)| *observer == id).copied();
        self.expect(unreported.is_none(), Invariant::ContradictionsAreAccused, || {
            format!("replica {id} says nothing of the two states of a signer for one number: {unreported:?}")
        });
        for lie in lies {
            let (liar, kind, view) = *lie;
            let proofs = replica.evidence().iter().map(|evidence| evidence.lie());
            let alike: Vec<Lie> = proofs.filter(|(accused, of, _)| (*accused, *of) == (liar, kind)).collect();
            // One message may hide much, and proves it once.
            let is_proof = |known: &Lie| known.2 == view || kind == EvidenceKind::HiddenPrepared;
            let proven = alike.iter().any(is_proof) || alike.len() >= MAX_EVIDENCE_PER_KIND;
            self.expect(proven, Invariant::ContradictionsAreAccused, || {
                format!("replica {id} saw replica {liar} lie in view {view}, and holds no evidence of {}", kind.name())
            });
            let awaits_it = view == replica.view() && !replica.is_active() && replica.silence().is_none();
            self.expect(kind != EvidenceKind::FalseNewView || !awaits_it, Invariant::ProvenPrimariesAreLeft, || {
                format!("replica {id} still waits for replica {liar} to open view {view}, though that was a lie")
            });
        }
    }

    /// What a replica holds against others is in its journal, or on its way there: restarts do not forget it.
    pub(super) fn expect_evidence_recorded(&mut self, id: u32, replica: &Replica) {
        let known = &self.replicas[id as usize].known.evidence;
        let lost = replica.evidence().iter().map(|evidence| evidence.lie()).find(|lie| !known.contains(lie));
        self.expect(lost.is_none(), Invariant::DurableBeforeSaid, || {
            format!("replica {id} holds evidence of {lost:?}, and its journal does not")
        });
    }

    /// New evidence is durable: these actions waited for it, and one of them tells it to all others.
    pub fn expect_spread(&mut self, id: u32, records: &[Record], actions: &[Action]) {
        let new = records.iter().filter_map(|record| match record {
            Record::Evidence(evidence) => Some(evidence),
            _ => None,
        });
        let is_broadcast = |evidence: &Evidence| {
            actions.iter().any(|action| matches!(action, Action::Broadcast(Message::Evidence(reported)) if reported == evidence))
        };
        if let Some(evidence) = new.into_iter().find(|evidence| !is_broadcast(evidence)) {
            self.fail(Invariant::EvidenceIsEverywhere, || format!("replica {id} does not tell the others of {:?}", evidence.lie()));
        }
    }

    /// A correct replica has a connection to another one, who may have been away when it told of its evidence.
    pub fn connected(&mut self, id: u32, peer: u32, replica: &Replica) {
        self.observed.unsent.extend(replica.evidence().iter().map(|evidence| (id, peer, evidence.lie())));
    }

    pub(super) fn evidence_sent(&mut self, id: u32, peer: u32, lie: Lie) {
        self.observed.unsent.remove(&(id, peer, lie));
    }

    /// Whom a replica has not told yet of what evidence.
    pub fn unsent_evidence(&self, id: u32) -> Option<(u32, Lie)> {
        self.observed.unsent.iter().find(|(replica, ..)| *replica == id).map(|(_, peer, lie)| (*peer, *lie))
    }

    /// Which replicas are proven liars to this one, in its journal's words.
    pub fn proven_to(&self, id: u32) -> impl Iterator<Item = ReplicaId> {
        self.replicas[id as usize].known.evidence.iter().map(|(liar, ..)| *liar)
    }
}

/// The votes of agreement that a message brings. A new-view's proposals come with it.
fn votes_in(message: &Message) -> impl Iterator<Item = (u32, Vote)> {
    let votes = if matches!(message, Message::NewView(_)) { Vec::new() } else { Vote::signed_in(message) };
    votes.into_iter().filter(|(_, vote)| vote.is_agreement())
}

/// The second vote of a replica for one place.
const fn twice(signer: u32, vote: &Vote) -> Lie {
    (ReplicaId(signer), vote.kind.equivocation(), vote.view)
}

fn hides(change: &ViewChange, commit: &Commit) -> bool {
    let low = change.stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
    let reported = change.prepared.iter().any(|prepared| prepared.sequence == commit.sequence && prepared.view >= commit.view);
    change.view > commit.view && low < commit.sequence && !reported
}
