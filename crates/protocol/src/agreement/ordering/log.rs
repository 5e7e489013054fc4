//! The message log between the watermarks, and the store of batch bodies.

use super::unverified::UnverifiedVote;
use crate::agreement::effects::Output;
use crate::agreement::record::Record;
use pbft_crypto::{Digest, Signature};
use pbft_invariant::{Checked, ensure, ensure_equal};
use pbft_message::{
    Batch, Commit, NULL_DIGEST, PrePrepare, Prepare, PreparedCertificate, ReplicaId, SequenceNumber, Signed, StatementKind,
    Verified, View,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The slots for the sequence numbers between the watermarks, (h, H] (R4).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Log {
    low: SequenceNumber,
    window: u64,
    slots: BTreeMap<SequenceNumber, Slot>,
}

/// The proposal and votes for one sequence number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slot {
    /// The pre-prepare of the current view.
    pub header: Option<Header>,
    /// The prepares of the current view, each with the primary's signature that it carried (R5).
    pub prepares: BTreeMap<ReplicaId, (Verified<Signed<Prepare>>, Signature)>,
    /// Each sender's commit of the highest view.
    pub commits: BTreeMap<ReplicaId, Verified<Signed<Commit>>>,
    /// The votes that wait for verification, by kind and sender. All have the same view and digest (R33).
    pub unverified: BTreeMap<(StatementKind, ReplicaId), UnverifiedVote>,
    /// This replica's last prepare. It is added to `prepares`, and counts, only once it is durable. With the fast path, it outlives
    /// its view for as long as new views propose the same batch (R32).
    pub own_prepare: Option<Verified<Signed<Prepare>>>,
    /// This replica's commit in the current view. It is added to `commits`, and counts, only once it is durable.
    pub own_commit: Option<Verified<Signed<Commit>>>,
    /// The prepared certificate of the highest view. Entering a view never deletes it (R11).
    pub prepared: Option<Verified<PreparedCertificate>>,
    /// The time at which the pre-prepare of the current view was accepted.
    pub accepted_at: Duration,
    /// The time at which enough prepares for a COMMIT had arrived in the current view (R31).
    pub preparable_at: Option<Duration>,
    /// The time of this replica's latest new proposal or vote for this slot.
    pub sent_at: Duration,
}

/// The pre-prepare of the current view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub signed: Verified<Signed<PrePrepare>>,
    /// False while the pre-prepare is parked: its body is missing, its time is too far ahead, or there is no room for it (R19).
    pub accepted: bool,
}

impl Log {
    pub fn new(low: SequenceNumber, window: u64) -> Self {
        Self { low, window, slots: BTreeMap::new() }
    }

    /// The low watermark h.
    pub fn low(&self) -> SequenceNumber {
        self.low
    }

    /// The high watermark H = h + k.
    pub fn high(&self) -> SequenceNumber {
        self.low.plus(self.window)
    }

    /// h < s <= H.
    pub fn contains(&self, sequence: SequenceNumber) -> bool {
        sequence > self.low && sequence <= self.high()
    }

    pub fn slot(&self, sequence: SequenceNumber) -> Option<&Slot> {
        self.slots.get(&sequence)
    }

    /// Returns the slot, creating it if needed, or `None` outside the watermarks.
    pub fn slot_mut(&mut self, sequence: SequenceNumber) -> Option<&mut Slot> {
        self.contains(sequence).then(|| self.slots.entry(sequence).or_default())
    }

    pub fn slots(&self) -> impl DoubleEndedIterator<Item = (SequenceNumber, &Slot)> {
        self.slots.iter().map(|(sequence, slot)| (*sequence, slot))
    }

    pub fn slots_mut(&mut self) -> impl Iterator<Item = (SequenceNumber, &mut Slot)> {
        self.slots.iter_mut().map(|(sequence, slot)| (*sequence, slot))
    }

    /// Moves h to `stable` and drops the slots at or below it.
    pub fn advance(&mut self, stable: SequenceNumber) {
        self.low = stable;
        self.slots = self.slots.split_off(&stable.next());
    }
}

impl Slot {
    /// The accepted pre-prepare of the current view.
    pub fn accepted(&self) -> Option<&Verified<Signed<PrePrepare>>> {
        self.header.as_ref().filter(|header| header.accepted).map(|header| &header.signed)
    }

    /// Whether this slot is prepared in `view`.
    pub fn is_prepared_in(&self, view: View) -> bool {
        self.prepared.as_ref().is_some_and(|certificate| certificate.view == view)
    }

    /// Whether this replica has signed a prepare in `view`.
    pub fn has_voted_in(&self, view: View) -> bool {
        self.own_prepare.as_ref().is_some_and(|prepare| prepare.view == view)
    }

    /// Whether enough prepares for a certificate have arrived. They may still prove invalid.
    pub fn can_prepare(&self, quorum: usize) -> bool {
        self.prepared_backups().saturating_add(1) >= quorum
    }

    /// The number of backups among the [`prepare_senders`](Self::prepare_senders).
    pub fn prepared_backups(&self) -> usize {
        let primary = self.accepted().map(|header| header.replica);
        self.prepare_senders().filter(|sender| Some(*sender) != primary).count()
    }

    /// The replicas whose prepare for the accepted proposal has arrived, verified or not.
    pub fn prepare_senders(&self) -> impl Iterator<Item = ReplicaId> {
        self.accepted().into_iter().flat_map(|header| self.prepare_senders_for(header))
    }

    pub fn prepare_senders_for(&self, header: &PrePrepare) -> impl Iterator<Item = ReplicaId> {
        let verified = self.prepares.iter().filter(|(_, (vote, _))| (vote.view, vote.digest) == (header.view, header.digest));
        verified.map(|(sender, _)| *sender).chain(self.unverified_senders(StatementKind::Prepare, header.view, header.digest))
    }

    /// The replicas whose commit for this view and digest has arrived, verified or not.
    pub fn commit_senders(&self, view: View, digest: Digest) -> impl Iterator<Item = ReplicaId> {
        let verified = self.commits.iter().filter(move |(_, vote)| (vote.view, vote.digest) == (view, digest));
        verified.map(|(sender, _)| *sender).chain(self.unverified_senders(StatementKind::Commit, view, digest))
    }

    fn unverified_senders(&self, kind: StatementKind, view: View, digest: Digest) -> impl Iterator<Item = ReplicaId> {
        let agree = self.unverified_agree_with(view, digest);
        self.unverified.keys().filter(move |(other, _)| agree && *other == kind).map(|(_, sender)| *sender)
    }

    pub fn unverified_agree_with(&self, view: View, digest: Digest) -> bool {
        self.unverified.values().next().is_none_or(|vote| (vote.key().view, vote.digest) == (view, digest))
    }

    /// The number of replicas from which a prepare, or a commit, has arrived for any digest.
    pub fn sender_count(&self, kind: StatementKind) -> usize {
        let verified = if kind == StatementKind::Commit { self.commits.len() } else { self.prepares.len() };
        let others = self.unverified.keys().filter(|(other, sender)| *other == kind && self.verified_view(kind, *sender).is_none());
        verified.saturating_add(others.count())
    }

    /// Whether a vote of `sender` waits for verification, or has been verified for `view` or a later one.
    pub fn has_vote_since(&self, kind: StatementKind, sender: ReplicaId, view: View) -> bool {
        self.verified_view(kind, sender) >= Some(view) || self.unverified.contains_key(&(kind, sender))
    }

    fn verified_view(&self, kind: StatementKind, sender: ReplicaId) -> Option<View> {
        match kind {
            StatementKind::Commit => self.commits.get(&sender).map(|commit| commit.view),
            _ => self.prepares.get(&sender).map(|(prepare, _)| prepare.view),
        }
    }
}

/// The batch bodies in memory, by digest, and the digests of missing ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bodies {
    held: BTreeMap<Digest, Held>,
    bytes: usize,
    pub wanted: BTreeMap<Digest, Wanted>,
}

/// A missing body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// The lowest sequence number that needs it.
    pub sequence: SequenceNumber,
    pub attempts: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Held {
    batch: Verified<Batch>,
    journaled: bool,
}

impl Bodies {
    /// Whether the body is in memory. Always true for the null request, which has none.
    pub fn holds(&self, digest: &Digest) -> bool {
        *digest == NULL_DIGEST || self.held.contains_key(digest)
    }

    pub fn get(&self, digest: &Digest) -> Option<&Verified<Batch>> {
        self.held.get(digest).map(|held| &held.batch)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn hold(&mut self, batch: Verified<Batch>, journaled: bool) {
        let digest = batch.digest();
        self.wanted.remove(&digest);
        if self.held.contains_key(&digest) {
            return;
        }
        self.bytes = self.bytes.saturating_add(batch.bytes().len());
        self.held.insert(digest, Held { batch, journaled });
    }

    /// Returns the body if it is not journaled yet, and marks it as journaled.
    fn take_unjournaled(&mut self, digest: &Digest) -> Option<Verified<Batch>> {
        let held = self.held.get_mut(digest).filter(|held| !held.journaled)?;
        held.journaled = true;
        Some(held.batch.clone())
    }

    /// Journals the body, unless the journal has it already.
    pub fn journal(&mut self, digest: &Digest, output: &mut Output) {
        if let Some(batch) = self.take_unjournaled(digest) {
            output.record(Record::Body(batch.bytes().clone()));
        }
    }

    /// Marks exactly these bodies as journaled, after a compaction.
    pub fn set_journaled(&mut self, written: &BTreeSet<Digest>) {
        for (digest, held) in &mut self.held {
            held.journaled = written.contains(digest);
        }
    }

    /// The size of a held body, in bytes.
    pub fn size(&self, digest: &Digest) -> usize {
        self.get(digest).map_or(0, |batch| batch.bytes().len())
    }

    pub fn check_invariants(&self) -> Checked {
        ensure_equal("the bytes of bodies", self.bytes, self.held.values().map(|held| held.batch.bytes().len()).sum())?;
        ensure(self.wanted.keys().all(|digest| !self.holds(digest)), "only missing bodies are fetched")
    }

    /// Drops all other bodies, and stops fetching them.
    pub fn retain(&mut self, needed: &BTreeSet<Digest>) {
        self.held.retain(|digest, _| needed.contains(digest));
        self.wanted.retain(|digest, _| needed.contains(digest));
        self.bytes = self.held.values().fold(0, |sum, held| sum.saturating_add(held.batch.bytes().len()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_each_held_body_counts_once_towards_the_byte_total() {
        let mut bodies = Bodies::default();
        let batches: Vec<_> = (1..4).map(|time| Batch::of_verified(time, vec![])).collect();
        let size = batches[0].bytes().len();
        for batch in [&batches[0], &batches[1], &batches[0], &batches[2]] {
            bodies.wanted.insert(batch.digest(), Wanted::default());
            bodies.hold(batch.clone(), false);
        }
        assert_eq!((bodies.bytes(), bodies.wanted.len()), (3 * size, 0));
        let kept = BTreeSet::from([batches[0].digest(), batches[2].digest()]);
        bodies.retain(&kept);
        assert_eq!((bodies.bytes(), bodies.size(&batches[1].digest())), (2 * size, 0));
        assert!(bodies.holds(&batches[0].digest()) && !bodies.holds(&batches[1].digest()) && bodies.holds(&NULL_DIGEST));
    }

    #[test]
    fn r19_a_body_that_is_no_longer_needed_is_no_longer_fetched() {
        let mut bodies = Bodies::default();
        let [needed, left_out] = [1, 2].map(|time| Batch::of_verified(time, vec![]).digest());
        bodies.wanted.extend([needed, left_out].map(|digest| (digest, Wanted::default())));
        bodies.retain(&BTreeSet::from([needed]));
        assert_eq!(bodies.wanted, BTreeMap::from([(needed, Wanted::default())]));
    }

    #[test]
    fn r15_a_body_is_journaled_once_and_again_after_a_compaction_omits_it() {
        let mut bodies = Bodies::default();
        let [one, other] = [1, 2].map(|time| Batch::of_verified(time, vec![]));
        bodies.hold(one.clone(), false);
        bodies.hold(other.clone(), true);
        assert_eq!(bodies.take_unjournaled(&one.digest()), Some(one.clone()));
        assert_eq!((bodies.take_unjournaled(&one.digest()), bodies.take_unjournaled(&other.digest())), (None, None));
        bodies.set_journaled(&BTreeSet::from([one.digest()]));
        assert_eq!(bodies.take_unjournaled(&one.digest()), None);
        assert_eq!(bodies.take_unjournaled(&other.digest()), Some(other));
    }
}
