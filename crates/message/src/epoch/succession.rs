//! The statement with which a lost cluster's operators name its successor.

use crate::{Epoch, Genesis, SequenceNumber, codec};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// Precedes the digest of the initial state in a successor's name.
const STATE_MARKER: &str = ", from state ";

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

impl Genesis {
    /// The Merkle root of the state in which a successor's service starts. `None` for any other cluster.
    ///
    /// The genesis has no field for it, so it is the end of the name, which the cluster id covers too.
    pub fn initial_state(&self) -> Option<Digest> {
        let mut root = [0; 32];
        hex::decode_to_slice(self.name.rsplit_once(STATE_MARKER)?.1, &mut root).ok()?;
        Some(Digest::from_bytes(root))
    }

    /// Makes this the genesis of a cluster whose service starts in the state with this root.
    pub fn set_initial_state(&mut self, root: Digest) {
        self.name = format!("{}{STATE_MARKER}{root}", self.name_without_state());
    }

    pub(crate) fn name_without_state(&self) -> &str {
        self.name.rsplit_once(STATE_MARKER).filter(|_| self.initial_state().is_some()).map_or(&self.name, |parts| parts.0)
    }
}
