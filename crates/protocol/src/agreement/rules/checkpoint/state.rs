//! The state on which the steps of a checkpoint run (R9).

use pbft_crypto::Digest;
use pbft_message::{Checkpoint, ReplicaId, SequenceNumber, Signed, StableCertificate, Verified};
use std::collections::BTreeMap;

/// The stable checkpoint, and the votes for later ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoints {
    pub(super) stable: Option<Verified<StableCertificate>>,
    /// Checkpoint messages in (h, H], by sequence number and sender.
    pub(super) votes: BTreeMap<SequenceNumber, BTreeMap<ReplicaId, Verified<Signed<Checkpoint>>>>,
    pub(super) computed: BTreeMap<SequenceNumber, Digest>,
    pub(in crate::agreement::rules) own: BTreeMap<SequenceNumber, Verified<Signed<Checkpoint>>>,
}

impl Checkpoints {
    /// The state at the start of an epoch.
    pub fn starting_at(stable: Option<Verified<StableCertificate>>) -> Self {
        Self { stable, ..Self::default() }
    }

    /// The certificate of h, or `None` at genesis.
    pub const fn stable(&self) -> Option<&Verified<StableCertificate>> {
        self.stable.as_ref()
    }

    /// The digests of the executor's states above h.
    pub const fn computed(&self) -> &BTreeMap<SequenceNumber, Digest> {
        &self.computed
    }

    /// This replica's checkpoints above h. Each is among the votes only once it is durable.
    pub const fn own(&self) -> &BTreeMap<SequenceNumber, Verified<Signed<Checkpoint>>> {
        &self.own
    }

    /// Forgets the checkpoints up to `last`, which a journal of 0.1.5 has withdrawn. None of them counts as a vote yet.
    pub(in crate::agreement::rules) fn withdraw(&mut self, last: SequenceNumber) {
        self.own.retain(|sequence, _| *sequence > last);
    }

    pub fn votes(&self) -> impl Iterator<Item = &Verified<Signed<Checkpoint>>> {
        self.votes.values().flat_map(BTreeMap::values)
    }

    pub fn votes_at(&self, sequence: SequenceNumber) -> impl Iterator<Item = &Verified<Signed<Checkpoint>>> {
        self.votes.get(&sequence).into_iter().flat_map(BTreeMap::values)
    }
}
