//! A change to the clients of a cluster that has no policy, which the operators sign (R8).

use crate::{Configuration, MembershipOperation, PolicyChange, PolicyRefusal, codec};
use serde::{Deserialize, Serialize};

/// The first bytes of the encoding. They keep it apart from the edits of a service.
const PREFIX: &[u8] = b"\xff\xff\xff\xffpbft clients";

/// Operations that add, re-key and revoke clients, all or none.
///
/// They travel as the edits of a [`PolicyChange`] for revision 0, so operators post, sign and withdraw them in the same way. The
/// executor applies them itself, whatever the service is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientEdits {
    /// The number of such changes that the cluster has made before. It keeps a change from being applied twice.
    pub revision: u64,
    /// The operations, in the order in which they apply.
    pub operations: Vec<MembershipOperation>,
}

impl ClientEdits {
    /// The change for the operators of `configuration` to sign.
    pub fn proposed(&self, configuration: &Configuration) -> PolicyChange {
        PolicyChange::new(configuration, 0, [PREFIX, &codec::encode(self)].concat())
    }

    /// The edits that a change carries, or `None` if it carries those of a service.
    pub fn within(change: &PolicyChange) -> Option<Self> {
        let bytes = change.edits.strip_prefix(PREFIX).filter(|_| change.revision == 0)?;
        codec::decode(bytes).ok()
    }

    /// Checks that no other change of the clients has come first.
    pub const fn check_revision(&self, current: u64) -> Result<(), PolicyRefusal> {
        if self.revision == current { Ok(()) } else { Err(PolicyRefusal::StaleClients) }
    }
}
