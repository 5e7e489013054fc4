//! A change to the configuration, and the operators' signatures on it.

use super::address::Address;
use crate::{ClientEntry, ClientId, Epoch, Parameters, ReplicaEntry, ReplicaId, codec};
use pbft_crypto::{Digest, PublicKey, SecretKey, Signature, SignedDigest, verify};
use serde::{Deserialize, Serialize};

/// The difference between two consecutive configurations. It concerns at most one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Amendment {
    /// Adds a replica, which gets the highest id.
    AddReplica {
        /// Its keys.
        keys: ReplicaEntry,
        /// Its address.
        address: Address,
    },
    /// Removes a replica. The ids above it move down by one.
    RemoveReplica {
        /// Its id.
        replica: ReplicaId,
    },
    /// Gives a replica's id to new keys, on the same machine or another.
    ReplaceReplica {
        /// The id.
        replica: ReplicaId,
        /// The new keys.
        keys: ReplicaEntry,
        /// The new address, if it changes.
        address: Option<Address>,
    },
    /// Changes the operators and the number of them that must sign a change.
    Operators {
        /// The operators to add.
        add: Vec<ClientEntry>,
        /// The operators to remove.
        remove: Vec<ClientId>,
        /// The number of signatures required from then on, k.
        threshold: u32,
    },
    /// Replaces the protocol parameters.
    Parameters(Parameters),
    /// Raises the protocol version, the service version, or both.
    Versions {
        /// The protocol version.
        protocol: u16,
        /// The service version.
        service: u32,
    },
    /// Sets the quota on the service's state.
    Quota {
        /// The quota in bytes.
        bytes: u64,
    },
}

impl Amendment {
    /// The keys that join the cluster.
    pub fn new_keys(&self) -> Vec<PublicKey> {
        match self {
            Self::AddReplica { keys, .. } | Self::ReplaceReplica { keys, .. } => vec![keys.signing_key, keys.transport_key],
            Self::Operators { add, .. } => add.iter().flat_map(|entry| [entry.signing_key.0, entry.transport_key]).collect(),
            Self::RemoveReplica { .. } | Self::Parameters(_) | Self::Versions { .. } | Self::Quota { .. } => Vec::new(),
        }
    }

    /// The replica whose keys leave the cluster.
    pub const fn leaver(&self) -> Option<ReplicaId> {
        match self {
            Self::RemoveReplica { replica } | Self::ReplaceReplica { replica, .. } => Some(*replica),
            _ => None,
        }
    }
}

/// An amendment to one configuration of one cluster. It is valid nowhere else, so it cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Change {
    /// The cluster id.
    pub cluster: Digest,
    /// The epoch that the change ends.
    pub epoch: Epoch,
    /// The digest of that epoch's configuration.
    pub configuration: Digest,
    /// The difference to the next configuration.
    pub amendment: Amendment,
}

impl Change {
    /// The digest that operators sign. It is also the digest of the next configuration.
    pub fn digest(&self) -> Digest {
        Digest::of("pbft change", &[&codec::encode(self)])
    }
}

/// An operator's signature on a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    /// The operator.
    pub operator: ClientId,
    /// The signature.
    pub signature: Signature,
}

impl Approval {
    /// Signs `digest` with an operator's key.
    pub fn sign(digest: &Digest, key: &SecretKey) -> Self {
        Self { operator: ClientId(key.public()), signature: key.sign(digest) }
    }

    /// Whether this is a valid signature on `digest`.
    pub fn is_for(&self, digest: &Digest) -> bool {
        verify(&SignedDigest { key: self.operator.0, digest: *digest, signature: self.signature }).is_ok()
    }
}

/// A change with the signatures collected so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedChange {
    /// The change.
    pub change: Change,
    /// The operators' signatures on its digest.
    pub approvals: Vec<Approval>,
}

impl SignedChange {
    /// Signs a change with each of `keys`.
    pub fn new<'a>(change: Change, keys: impl IntoIterator<Item = &'a SecretKey>) -> Self {
        let approvals = keys.into_iter().map(|key| Approval::sign(&change.digest(), key)).collect();
        Self { change, approvals }
    }
}
