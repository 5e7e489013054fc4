//! The owner recorded in every journal segment and snapshot.

use crate::fields::FieldReader;
use pbft_crypto::{Digest, PublicKey};
use std::fmt;

/// The cluster and replica that a file belongs to. A replica refuses to start from files with another identity (R16).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id: the digest of the genesis.
    pub cluster: Digest,
    /// The replica's public signing key.
    pub owner: PublicKey,
}

impl Identity {
    /// Appends the cluster id and the key, 32 bytes each.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.cluster.as_bytes());
        out.extend_from_slice(self.owner.as_bytes());
    }

    pub(crate) fn decode(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self { cluster: fields.digest()?, owner: PublicKey::from_bytes(fields.array()?) })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "replica {} of cluster {}", self.owner.short(), self.cluster.short())
    }
}
