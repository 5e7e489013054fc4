//! The amendment with which an organisation leaves, joins, or passes its place to another (R22).

use super::address::Address;
use super::error::ChangeError;
use crate::{ClientEntry, ClientId, ORGANISATIONS_PROTOCOL, ReplicaEntry, ReplicaId, codec};
use serde::{Deserialize, Serialize};

/// Every hand-off holds its change, and those of all epochs must fit into one file.
const MAX_BYTES: usize = 32 << 10;

/// All keys and rights that leave and join together. The cluster knows no organisations, so the proposer lists what belongs to one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrganisationChange {
    /// The replica that leaves.
    pub leaving_replica: Option<ReplicaId>,
    /// The replica that joins. It takes over the id of the one that leaves, or else gets the highest.
    pub joining_replica: Option<JoiningReplica>,
    /// The operators to add.
    pub add_operators: Vec<ClientEntry>,
    /// The operators to remove.
    pub remove_operators: Vec<ClientId>,
    /// The number of signatures required from then on, k.
    pub threshold: u32,
    /// The clients to authorise, if there are no edits.
    pub add_clients: Vec<ClientEntry>,
    /// The clients to revoke, if there are no edits.
    pub revoke_clients: Vec<ClientId>,
    /// The revision of the service's policy that the proposer saw, or 0. Under another, the organisation may have further clients.
    pub policy_revision: u64,
    /// Edits of that policy in the service's encoding, or no bytes. They add and revoke clients themselves.
    #[serde(with = "crate::hex_lines")]
    pub policy_edits: Vec<u8>,
}

/// The replica of an organisation that joins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoiningReplica {
    /// Its keys.
    pub keys: ReplicaEntry,
    /// Its address.
    pub address: Address,
}

impl OrganisationChange {
    /// Whether an operator leaves a cluster without a policy. Until then, it may be able to change the clients alone (R8).
    pub fn expels_without_policy(&self) -> bool {
        self.policy_revision == 0 && self.policy_edits.is_empty() && !self.remove_operators.is_empty()
    }

    /// Checks that the policy is still the one for which the change was written.
    pub const fn check_revision(&self, current: u64) -> Result<(), ChangeError> {
        if self.policy_revision != current {
            return Err(ChangeError::StalePolicy { proposed: self.policy_revision, current });
        }
        Ok(())
    }

    /// Checks the rules that the change's parts do not check themselves.
    pub(super) fn check(&self, protocol_version: u16) -> Result<(), ChangeError> {
        // Builds of earlier versions cannot decode the change, and would run its bytes as an ordinary operation.
        if protocol_version < ORGANISATIONS_PROTOCOL {
            return Err(ChangeError::Unsupported(format!(
                "a change of a whole organisation needs protocol version {ORGANISATIONS_PROTOCOL}: first run pbft change version \
                 --protocol-version {ORGANISATIONS_PROTOCOL}"
            )));
        }
        // With both, the second could fail after the first has taken effect.
        let lists_clients = !self.add_clients.is_empty() || !self.revoke_clients.is_empty();
        if lists_clients && !self.policy_edits.is_empty() {
            return Err(ChangeError::Invalid("a change with edits of the policy must name its clients in those edits".to_owned()));
        }
        if codec::encoded_size(self) > MAX_BYTES {
            return Err(ChangeError::Invalid(format!(
                "a change of an organisation has at most {MAX_BYTES} bytes: first change some of its guards or keys with pbft account"
            )));
        }
        Ok(())
    }
}
