//! The checkpoint votes that a replica holds, and the progress of journal compaction.

use pbft_crypto::Digest;
use pbft_invariant::{Checked, ensure, ensure_equal};
use pbft_message::{Checkpoint, ReplicaId, SequenceNumber, Signed, StableCertificate, Verified};
use std::collections::BTreeMap;

/// The stable checkpoint, and the votes for later ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoints {
    /// The certificate of h, or `None` at genesis.
    pub stable: Option<Verified<StableCertificate>>,
    /// Checkpoint messages in (h, H], by sequence number and sender.
    pub(super) votes: BTreeMap<SequenceNumber, BTreeMap<ReplicaId, Verified<Signed<Checkpoint>>>>,
    /// Each sender's newest checkpoint above H. A weak quorum of these means that this replica is behind.
    pub(super) beyond: BTreeMap<ReplicaId, Verified<Signed<Checkpoint>>>,
    /// The digests of the executor's states above h.
    pub computed: BTreeMap<SequenceNumber, Digest>,
    /// This replica's checkpoints above h. Each is added to `votes`, and counts, only once it is durable.
    pub own: BTreeMap<SequenceNumber, Verified<Signed<Checkpoint>>>,
}

/// The progress of journal compaction. A compaction point is written with each snapshot, and adopted once that is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Compaction {
    /// A snapshot that has been started and has no compaction point yet.
    pub started_snapshot: Option<SequenceNumber>,
    /// A snapshot that has become durable since the last poll.
    pub durable_snapshot: Option<SequenceNumber>,
    /// The snapshot that the newest compaction point is waiting for.
    pub(super) awaited_snapshot: Option<SequenceNumber>,
    /// The number of consecutive snapshots without a compaction point.
    pub(super) missed: u32,
    /// The target of the running state transfer when it began, or when the journal was last compacted for it.
    pub(super) first_target: Option<SequenceNumber>,
}

impl Checkpoints {
    /// The state at the start of an epoch.
    pub fn starting_at(stable: Option<Verified<StableCertificate>>) -> Self {
        Self { stable, ..Self::default() }
    }

    /// The number of checkpoint messages and state digests held.
    pub fn count(&self) -> usize {
        let votes = self.votes.values().map(BTreeMap::len);
        votes.chain([self.beyond.len(), self.own.len(), self.computed.len()]).sum()
    }

    pub fn check_invariants(&self, low: SequenceNumber, high: SequenceNumber) -> Checked {
        ensure_equal("the low watermark", low, self.stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence))?;
        ensure(
            self.votes.keys().all(|sequence| low < *sequence && *sequence <= high),
            "checkpoint votes are between the watermarks",
        )?;
        ensure(
            self.beyond.values().all(|checkpoint| checkpoint.sequence > high),
            "the checkpoints that are set aside are above H",
        )?;
        ensure(self.own.keys().all(|sequence| *sequence > low), "the replica's own checkpoints are above h")
    }

    /// The size of the largest set of matching checkpoint messages for `sequence`.
    pub fn matching_at(&self, sequence: SequenceNumber) -> usize {
        let mut counts: BTreeMap<Digest, usize> = BTreeMap::new();
        for checkpoint in self.votes.get(&sequence).into_iter().flat_map(BTreeMap::values) {
            let count = counts.entry(checkpoint.digest).or_default();
            *count = count.saturating_add(1);
        }
        counts.into_values().max().unwrap_or(0)
    }

    /// This replica's durable checkpoints above `sequence`.
    pub fn own_durable_above(
        &self,
        sequence: SequenceNumber,
        id: ReplicaId,
    ) -> impl Iterator<Item = &Verified<Signed<Checkpoint>>> {
        let durable = move |number: &SequenceNumber| self.votes.get(number).is_some_and(|votes| votes.contains_key(&id));
        self.own.range(sequence.next()..).filter(move |(number, _)| durable(number)).map(|(_, checkpoint)| checkpoint)
    }
}
