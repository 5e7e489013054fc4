//! A change to a service's access policy, which the operators sign (R28).

use crate::{Change, ChangeError, Configuration, Epoch, MembershipError, codec};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// Edits to one revision of the policy, in one epoch of one cluster. It is valid nowhere else, so it cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyChange {
    /// The cluster id.
    pub cluster: Digest,
    /// The epoch whose operators must sign.
    pub epoch: Epoch,
    /// The digest of that epoch's configuration.
    pub configuration: Digest,
    /// The revision that the change replaces.
    pub revision: u64,
    /// The edits: [`ClientEdits`](crate::ClientEdits), or others in the service's encoding.
    #[serde(with = "crate::hex_lines")]
    pub edits: Vec<u8>,
}

/// The reason why a [`PolicyChange`] had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum PolicyRefusal {
    /// It is for another cluster or epoch, or lacks signatures.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// It is for another revision.
    #[error(
        "the proposal was written for revision {proposed} of the policy, which is now at revision {current}: it was applied already or \
         another change came first; see pbft account list, and write a new proposal if needed"
    )]
    Stale {
        /// The revision in the change.
        proposed: u64,
        /// The policy's revision.
        current: u64,
    },
    /// One of its clients cannot be authorised or revoked.
    #[error(transparent)]
    Client(#[from] MembershipError),
    /// The service refuses the edits.
    #[error("the edits do not apply to the policy: write a new proposal")]
    Edits,
    /// The sender has caused too much work.
    #[error("this client has just run costly commands: try again in a second, or from another account")]
    Busy,
    /// Its [`ClientEdits`](crate::ClientEdits) are for another revision.
    #[error(
        "the proposal was applied already, or another change of the clients came first: see pbft client list, and write a new \
         proposal if needed"
    )]
    StaleClients,
}

impl PolicyChange {
    /// A change for the operators of `configuration` to sign.
    pub fn new(configuration: &Configuration, revision: u64, edits: Vec<u8>) -> Self {
        let (cluster, epoch) = (configuration.domain().cluster, configuration.epoch());
        Self { cluster, epoch, configuration: configuration.digest(), revision, edits }
    }

    /// The edits that a change of an organisation carries, if any. The operators sign the digest of that whole change.
    pub fn within(change: &Change) -> Option<Self> {
        let organisation = change.amendment.organisation().filter(|organisation| !organisation.policy_edits.is_empty())?;
        Some(Self {
            cluster: change.cluster,
            epoch: change.epoch,
            configuration: change.configuration,
            revision: organisation.policy_revision,
            edits: organisation.policy_edits.clone(),
        })
    }

    /// The digest that operators sign.
    pub fn digest(&self) -> Digest {
        Digest::of("pbft policy change", &[&codec::encode(self)])
    }

    /// Checks that the change is for this configuration and this revision of the policy.
    pub fn check_target(&self, configuration: &Configuration, revision: u64) -> Result<(), PolicyRefusal> {
        if self.cluster != configuration.domain().cluster {
            return Err(ChangeError::OtherCluster(self.cluster).into());
        }
        if (self.epoch, self.configuration) != (configuration.epoch(), configuration.digest()) {
            return Err(ChangeError::Stale { proposed: self.epoch, current: configuration.epoch() }.into());
        }
        if self.revision == revision { Ok(()) } else { Err(PolicyRefusal::Stale { proposed: self.revision, current: revision }) }
    }
}
