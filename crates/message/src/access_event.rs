//! The changes of access rights that the executor reports to the key-value store, from store version 5 on (R37).
//!
//! An event takes the place of the edits of a policy. A new method of `Service` would not pass through the wrappers that were
//! written for earlier releases.

use crate::{Approval, Change, ClientId, PolicyChange, codec};
use serde::{Deserialize, Serialize};

/// The first bytes of the encoding. No list of edits starts with them.
const PREFIX: &[u8] = b"\xff\xff\xff\xffpbft access event";

/// An event whose signatures the executor has verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessEvent {
    /// Enough operators have approved a change of the policy, which the store is to apply and record.
    PolicyChange {
        /// The change.
        change: PolicyChange,
        /// The operators that have signed it.
        approvers: Vec<ClientId>,
    },
    /// A change of the configuration has been executed, and the store is to record it.
    ConfigurationChange {
        /// The change.
        change: Change,
        /// The operators that have signed it.
        approvers: Vec<ClientId>,
    },
    /// These clients are suspended or revoked, although the policy may still list them.
    Revocation(Vec<ClientId>),
}

impl AccessEvent {
    /// The first version of the store that gets these events.
    pub const STORE_VERSION: u32 = 5;

    /// The signers of these approvals, in ascending order, so that the submitter cannot suggest who signed first.
    pub fn approvers(approvals: &[Approval]) -> Vec<ClientId> {
        let mut approvers: Vec<ClientId> = approvals.iter().map(|approval| approval.operator).collect();
        approvers.sort_unstable();
        approvers
    }

    /// The form in which the store gets it.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &codec::encode(self)].concat()
    }

    /// Decodes that form, or returns `None` for any other bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(PREFIX)?).ok()
    }
}
