//! Interprets journal records independently of the replica's recovery code.

use super::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{Batch, Chain, Lie, NULL_DIGEST, NewView, PreparedCertificate, SequenceNumber, View, batch_digest};
use pbft_protocol::agreement::Record;
use std::collections::{BTreeMap, BTreeSet};

/// The commitments in a replica's journal records: the votes, certificates and views that it must not forget.
#[derive(Clone, Debug, Default)]
pub struct Promises {
    pub bodies: BTreeSet<Digest>,
    /// The replica's own votes.
    pub votes: BTreeSet<Vote>,
    /// The pre-prepares that it accepted or proposed.
    pub accepted: BTreeSet<(View, SequenceNumber, Digest)>,
    /// Its last prepare at each sequence number, unless a later new-view has omitted that batch (R32).
    last_votes: BTreeMap<SequenceNumber, (View, Digest)>,
    /// The last prepares that only its own new-view omits. It keeps them if it leaves that view before the record is durable,
    /// which the records do not show.
    optional_votes: BTreeMap<SequenceNumber, (View, Digest)>,
    has_fast_path: bool,
    /// All prepared certificates.
    pub prepared: BTreeSet<(SequenceNumber, View, Digest)>,
    /// The digests that have a commit certificate.
    pub committed: BTreeMap<SequenceNumber, Digest>,
    pub opened: BTreeSet<View>,
    /// The highest view that it requested.
    pub wanted: View,
    /// The highest view that it entered.
    pub entered: View,
    /// The view of the last view-change or new-view record, in which a replay ends.
    last_view: View,
    pub stable: SequenceNumber,
    pub halted: bool,
    pub learner: bool,
    /// The lies of other replicas that it can prove.
    pub evidence: BTreeSet<Lie>,
}

impl Promises {
    pub fn of(id: u32, records: &[Record]) -> Self {
        let mut promises = Self::default();
        promises.extend(id, records);
        promises
    }

    /// The promises of a replica that has just entered the newest epoch of `chain`.
    pub fn at_start(chain: &Chain) -> Self {
        let has_fast_path = chain.head().protocol_version() >= 2;
        Self { has_fast_path, entered: chain.first_view(), last_view: chain.first_view(), stable: chain.start(), ..Self::default() }
    }

    pub fn extend(&mut self, id: u32, records: &[Record]) {
        records.iter().for_each(|record| self.add(id, record));
    }

    fn add(&mut self, id: u32, record: &Record) {
        match record {
            Record::Opened(view) => _ = self.opened.insert(*view),
            Record::Body(body) => _ = self.bodies.insert(batch_digest(body)),
            Record::PrePrepare(header) => {
                self.accepted.insert((header.view, header.sequence, header.digest));
                if header.replica.0 == id {
                    self.votes.insert(Vote::new(VoteKind::PrePrepare, header.view, header.sequence, header.digest));
                }
            }
            Record::Prepare(prepare) => {
                self.optional_votes.remove(&prepare.sequence);
                self.last_votes.insert(prepare.sequence, (prepare.view, prepare.digest));
                self.votes.insert(Vote::new(VoteKind::Prepare, prepare.view, prepare.sequence, prepare.digest));
            }
            Record::Prepared(certificate) => {
                self.prepared.insert((certificate.sequence, certificate.view, certificate.digest));
            }
            Record::Commit(commit) => {
                self.votes.insert(Vote::new(VoteKind::Commit, commit.view, commit.sequence, commit.digest));
            }
            Record::Committed(certificate) => _ = self.committed.insert(certificate.sequence, certificate.digest),
            Record::Checkpoint(checkpoint) => {
                self.votes.insert(Vote::new(VoteKind::Checkpoint, View(0), checkpoint.sequence, checkpoint.digest));
            }
            Record::Stable(certificate) => self.stable = self.stable.max(certificate.sequence),
            Record::ViewChange(change) => {
                self.wanted = self.wanted.max(change.view);
                self.last_view = change.view;
                self.votes.insert(Vote::whole(VoteKind::ViewChange, change.view, change));
            }
            Record::NewView(new_view) => {
                self.entered = self.entered.max(new_view.view);
                self.last_view = new_view.view;
                self.drop_omitted_votes(id, new_view);
                for header in &new_view.pre_prepares {
                    self.accepted.insert((header.view, header.sequence, header.digest));
                    if header.replica.0 == id {
                        self.votes.insert(Vote::new(VoteKind::PrePrepare, header.view, header.sequence, header.digest));
                    }
                }
                if new_view.replica.0 == id {
                    self.votes.insert(Vote::whole(VoteKind::NewView, new_view.view, new_view));
                }
            }
            Record::Evidence(evidence) => _ = self.evidence.insert(evidence.lie()),
            Record::Halted(_) => self.halted = true,
            Record::Repaired => self.halted = false,
            Record::Learner => self.learner = true,
            Record::Repair | Record::HandOff(_) | Record::PastEvidence(..) | Record::FastPath | Record::Withdrawn(_) => {}
        }
    }

    fn drop_omitted_votes(&mut self, id: u32, new_view: &NewView) {
        let proposed: BTreeSet<_> = new_view.pre_prepares.iter().map(|header| (header.sequence, header.digest)).collect();
        let is_omitted = |sequence: &SequenceNumber, (view, digest): &mut (View, Digest)| {
            *view < new_view.view && !proposed.contains(&(*sequence, *digest))
        };
        self.optional_votes.extend(self.last_votes.extract_if(.., is_omitted));
        if new_view.replica.0 != id {
            self.optional_votes.retain(|sequence, vote| !is_omitted(sequence, vote));
        }
    }

    /// The lowest view in which the replica may still vote.
    pub fn view(&self) -> View {
        self.wanted.max(self.entered)
    }

    /// Whether the replica may have proposed in this view.
    pub fn has_opened(&self, view: View) -> bool {
        self.opened.contains(&view) || self.votes.iter().any(|vote| vote.opens(view))
    }

    /// The view and digest of the latest prepared certificate for each sequence number above `above`.
    pub fn highest_prepared(&self, above: SequenceNumber) -> BTreeMap<SequenceNumber, (View, Digest)> {
        let mut highest = BTreeMap::new();
        // The set is sorted by view, so the last insertion wins.
        for (sequence, view, digest) in self.prepared.iter().filter(|(sequence, ..)| *sequence > above) {
            highest.insert(*sequence, (*view, *digest));
        }
        highest
    }

    /// The votes above `low` that a view change must report (R32).
    pub fn last_votes_above(&self, low: SequenceNumber) -> BTreeMap<SequenceNumber, (View, Digest)> {
        self.last_votes.range(low.next()..).filter(|_| self.has_fast_path).map(|(sequence, vote)| (*sequence, *vote)).collect()
    }

    /// Whether a view change may either report this vote or leave it out (R32).
    pub fn is_optional(&self, vote: &PreparedCertificate) -> bool {
        self.optional_votes.get(&vote.sequence) == Some(&(vote.view, vote.digest))
    }

    /// Describes a promise that is still binding but missing from `later`, which replaces these records.
    pub fn lost_in(&self, later: &Self) -> Option<String> {
        if later.last_view < self.view() {
            return Some(format!("its view fell from {} to {}", self.view(), later.last_view));
        }
        if later.stable < self.stable {
            return Some(format!("its stable checkpoint fell from {} to {}", self.stable, later.stable));
        }
        if self.halted && !later.halted {
            return Some("its halt is forgotten".to_owned());
        }
        if self.learner && !later.learner {
            return Some("its learner role is forgotten".to_owned());
        }
        if let Some((liar, kind, _)) = self.evidence.difference(&later.evidence).next() {
            return Some(format!("the evidence of {} against {liar} is forgotten", kind.name()));
        }
        let (view, low) = (self.view(), later.stable);
        if self.has_opened(view) && !later.has_opened(view) {
            return Some(format!("its opening of view {view} is forgotten"));
        }
        if self.entered == view {
            let binding = |vote: &&Vote| vote.view == view && vote.sequence > low && vote.is_agreement();
            if let Some(vote) = self.votes.iter().filter(binding).find(|vote| !later.votes.contains(vote)) {
                return Some(format!("its vote {vote:?} is forgotten"));
            }
        }
        for (sequence, (view, digest)) in self.last_votes_above(low).into_iter().filter(|_| later.entered <= self.entered) {
            let has_body = digest == NULL_DIGEST || later.bodies.contains(&digest);
            if !has_body || later.last_votes.get(&sequence).is_none_or(|kept| kept.0 < view) {
                return Some(format!("its last vote at {sequence}, from view {view}, or that body is forgotten"));
            }
        }
        let is_state = |vote: &&Vote| vote.kind == VoteKind::Checkpoint && vote.sequence > low;
        if let Some(vote) = self.votes.iter().filter(is_state).find(|vote| !later.votes.contains(vote)) {
            return Some(format!("its checkpoint at {} is forgotten", vote.sequence));
        }
        let committed = |promises: &Self| promises.committed.range(low.next()..).map(|(sequence, _)| *sequence).collect::<Vec<_>>();
        let replayed = committed(later);
        if let Some(sequence) = committed(self).into_iter().find(|sequence| !replayed.contains(sequence)) {
            return Some(format!("the commit of {sequence} is forgotten"));
        }
        let (before, after) = (self.highest_prepared(low), later.highest_prepared(low));
        let kept = |sequence, view, digest: &Digest| {
            let has_body = !self.bodies.contains(digest) || later.bodies.contains(digest);
            has_body && after.get(sequence).is_some_and(|kept| kept.0 >= view)
        };
        before
            .iter()
            .find(|(sequence, (view, digest))| !kept(*sequence, *view, digest))
            .map(|(sequence, (view, _))| format!("the batch prepared at {sequence} in view {view} is forgotten"))
    }
}

/// The digest of a batch, or of the null request.
pub fn digest_of(batch: Option<&Batch>) -> Digest {
    batch.map_or(NULL_DIGEST, Batch::digest)
}
