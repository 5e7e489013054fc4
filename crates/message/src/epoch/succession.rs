//! The statement with which a lost cluster's operators name its successor.

use crate::{Epoch, Genesis, SequenceNumber, codec};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// A new cluster that continues one that has lost more than f replicas (R22). Like a change, it needs k operators' signatures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Succession {
    /// The id of the lost cluster.
    pub cluster: Digest,
    /// Its last known epoch.
    pub epoch: Epoch,
    /// The digest of that epoch's configuration.
    pub configuration: Digest,
    /// The last sequence number whose effects the successor starts with.
    pub sequence: SequenceNumber,
    /// The successor's genesis, which names its [initial state](Genesis::initial_state).
    pub successor: Genesis,
}

impl Succession {
    /// The digest that operators sign.
    pub fn digest(&self) -> Digest {
        Digest::of("pbft succession", &[&codec::encode(self)])
    }
}
