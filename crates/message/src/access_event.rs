//! The changes of access rights that the executor reports to a service whose policy takes them (R37).

use crate::{Approval, Change, ClientId, PolicyChange};

/// An event whose signatures the executor has verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessEvent {
    /// Enough operators have approved a change of the policy, which the service is to apply and record.
    PolicyChange {
        /// The change.
        change: PolicyChange,
        /// The operators that have signed it.
        approvers: Vec<ClientId>,
    },
    /// A change of the configuration has been executed, and the service is to record it. If it [carries edits](PolicyChange::within)
    /// of the policy, the service first applies those. An error then refuses the whole change.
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
    /// The signers of these approvals, in ascending order, so that the submitter cannot suggest who signed first.
    pub fn approvers(approvals: &[Approval]) -> Vec<ClientId> {
        let mut approvers: Vec<ClientId> = approvals.iter().map(|approval| approval.operator).collect();
        approvers.sort_unstable();
        approvers
    }
}
