//! A change to the configuration, and the operators' signatures on it.

use super::address::Address;
use super::organisation::{JoiningReplica, OrganisationChange};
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
    /// Expels an organisation, admits one, or both: its replica, its operators, its clients and their rights.
    Organisation(Box<OrganisationChange>),
}

impl Amendment {
    /// The change of an organisation, if this is one.
    pub fn organisation(&self) -> Option<&OrganisationChange> {
        if let Self::Organisation(change) = self { Some(change) } else { None }
    }

    /// The simple amendments that have the same effect on the configuration. Only a change of an organisation has several.
    pub fn parts(&self) -> Vec<Self> {
        let Some(change) = self.organisation().cloned() else { return vec![self.clone()] };
        let mut parts = match (change.leaving_replica, change.joining_replica) {
            (None, None) => Vec::new(),
            (Some(replica), None) => vec![Self::RemoveReplica { replica }],
            (None, Some(JoiningReplica { keys, address })) => vec![Self::AddReplica { keys, address }],
            (Some(replica), Some(JoiningReplica { keys, address })) => {
                vec![Self::ReplaceReplica { replica, keys, address: Some(address) }]
            }
        };
        parts.push(Self::Operators { add: change.add_operators, remove: change.remove_operators, threshold: change.threshold });
        parts
    }

    /// The keys of the replicas and operators that join the cluster.
    pub fn new_keys(&self) -> Vec<PublicKey> {
        match self {
            Self::AddReplica { keys, .. } | Self::ReplaceReplica { keys, .. } => vec![keys.signing_key, keys.transport_key],
            Self::Operators { add, .. } => add.iter().flat_map(|entry| [entry.signing_key.0, entry.transport_key]).collect(),
            Self::RemoveReplica { .. } | Self::Parameters(_) | Self::Versions { .. } | Self::Quota { .. } => Vec::new(),
            Self::Organisation(_) => self.parts().iter().flat_map(Self::new_keys).collect(),
        }
    }

    /// The new keys, followed by those of the clients that a change of an organisation adds without a policy.
    pub fn claimed_keys(&self) -> Vec<PublicKey> {
        let mut keys = self.new_keys();
        for client in self.organisation().into_iter().flat_map(|change| &change.add_clients) {
            keys.extend([client.signing_key.0, client.transport_key]);
        }
        keys
    }

    /// The replica whose keys leave the cluster.
    pub fn leaver(&self) -> Option<ReplicaId> {
        match self {
            Self::RemoveReplica { replica } | Self::ReplaceReplica { replica, .. } => Some(*replica),
            Self::Organisation(change) => change.leaving_replica,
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
