//! The message log: the proposal and the verified votes for each sequence number between the watermarks.

use pbft_crypto::{Digest, Signature};
use pbft_invariant::invariant;
use pbft_message::{Commit, PrePrepare, Prepare, PreparedCertificate, ReplicaId, SequenceNumber, Signed, Verified, View};
use std::collections::BTreeMap;

/// The slots for the sequence numbers in (h, H] (R4).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Log {
    low: SequenceNumber,
    window: u64,
    slots: BTreeMap<SequenceNumber, Slot>,
}

/// The proposal and votes for one sequence number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slot {
    /// The pre-prepare of the view that was last entered, or one that has arrived early for the next.
    pub header: Option<Header>,
    /// Each sender's latest prepare, with the primary's signature that it carried (R5).
    pub prepares: BTreeMap<ReplicaId, (Verified<Signed<Prepare>>, Signature)>,
    /// Each sender's commit of the highest view.
    pub commits: BTreeMap<ReplicaId, Verified<Signed<Commit>>>,
    /// This replica's last prepare. It is added to `prepares`, and counts, only once it is durable. With the fast path, it outlives
    /// its view for as long as new views propose the same batch (R32).
    pub own_prepare: Option<Verified<Signed<Prepare>>>,
    /// This replica's commit in the current view. It is added to `commits`, and counts, only once it is durable.
    pub own_commit: Option<Verified<Signed<Commit>>>,
    /// The prepared certificate of the highest view. Entering a view never deletes it (R11).
    pub prepared: Option<Verified<PreparedCertificate>>,
}

/// A pre-prepare in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub signed: Verified<Signed<PrePrepare>>,
    /// False while the pre-prepare is *parked*: its body is missing, its time is too far ahead, or there is no room for it (R19).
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

    pub fn slots(&self) -> impl DoubleEndedIterator<Item = (SequenceNumber, &Slot)> {
        self.slots.iter().map(|(sequence, slot)| (*sequence, slot))
    }

    /// Returns the slot, creating an empty one if needed, or `None` outside the watermarks.
    pub fn open_slot(&mut self, sequence: SequenceNumber) -> Option<&Slot> {
        self.slot_mut(sequence).map(|slot| &*slot)
    }

    pub(super) fn slot_mut(&mut self, sequence: SequenceNumber) -> Option<&mut Slot> {
        self.contains(sequence).then(|| self.slots.entry(sequence).or_default())
    }

    pub(super) fn slots_mut(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.slots.values_mut()
    }

    /// Moves h to `stable` and drops the slots at or below it.
    pub(super) fn advance(&mut self, stable: SequenceNumber) {
        invariant!(stable > self.low, "h only grows (R9)");
        self.low = stable;
        self.slots = self.slots.split_off(&stable.next());
    }
}

impl Slot {
    /// The pre-prepare, if it is accepted.
    pub fn accepted(&self) -> Option<&Verified<Signed<PrePrepare>>> {
        self.header.as_ref().filter(|header| header.accepted).map(|header| &header.signed)
    }

    /// The pre-prepare, if it is parked.
    pub fn parked(&self) -> Option<&Verified<Signed<PrePrepare>>> {
        self.header.as_ref().filter(|header| !header.accepted).map(|header| &header.signed)
    }

    /// Whether this slot is prepared in `view`.
    pub fn is_prepared_in(&self, view: View) -> bool {
        self.prepared.as_ref().is_some_and(|certificate| certificate.view == view)
    }

    /// Whether this replica has signed a prepare in `view`.
    pub fn has_voted_in(&self, view: View) -> bool {
        self.own_prepare.as_ref().is_some_and(|prepare| prepare.view == view)
    }

    /// Whether this replica's last prepare is of a later view than `header`, or of the same view and for another batch.
    pub(super) fn has_vote_against(&self, header: &PrePrepare) -> bool {
        let Some(vote) = &self.own_prepare else { return false };
        vote.view > header.view || (vote.view == header.view && vote.digest != header.digest)
    }

    /// Whether the prepared certificate behind this replica's commit is held, if there is such a commit.
    pub(super) fn backs_own_commit(&self) -> bool {
        let Some(commit) = &self.own_commit else { return true };
        self.prepared.as_ref().is_some_and(|certificate| certificate.view == commit.view && certificate.digest == commit.digest)
    }

    pub fn prepares_for(&self, view: View, digest: Digest) -> impl Iterator<Item = &Verified<Signed<Prepare>>> {
        let prepares = self.prepares.values().map(|(prepare, _)| prepare);
        prepares.filter(move |prepare| prepare.view == view && prepare.digest == digest)
    }

    pub fn commits_for(&self, view: View, digest: Digest) -> impl Iterator<Item = &Verified<Signed<Commit>>> {
        self.commits.values().filter(move |commit| commit.view == view && commit.digest == digest)
    }
}
