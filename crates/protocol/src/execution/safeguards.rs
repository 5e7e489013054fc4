//! The replicated state that keeps operators from gaining a right by accident or alone: withdrawn approvals (R36), the role of
//! suspended clients (R28), and the number of approved changes of the clients (R8).

use pbft_crypto::Digest;
use pbft_message::{Approval, ChangeError, ClientId, PostedChange, SequenceNumber, WithdrawalError};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most approvals that one operator can have withdrawn from changes that are not stale.
const MAX_WITHDRAWALS: usize = 256;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Safeguards {
    withdrawals: BTreeSet<Withdrawal>,
    /// The read-only clients that have been suspended. The client table does not keep their role.
    pub suspended_readers: BTreeSet<ClientId>,
    /// It is encoded after the other fields, and only if it is not empty, so that the states of earlier versions keep their bytes.
    #[serde(skip)]
    pub order: RequestOrder,
}

/// The positions that keep a repeated or delayed request from undoing a later one. They stay empty before protocol version 4.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RequestOrder {
    /// The number of approved changes of the clients.
    pub client_revision: u64,
    /// The sequence number of each operator's last withdrawal in this epoch.
    pub last_withdrawals: BTreeMap<ClientId, SequenceNumber>,
    /// The revision of each change of the clients from which an operator has withdrawn.
    withdrawn_client_edits: BTreeMap<Digest, u64>,
}

impl RequestOrder {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Withdrawal {
    change: Digest,
    operator: ClientId,
    /// The revision for which the change was written, if it depends on the policy.
    policy_revision: Option<u64>,
}

impl Withdrawal {
    fn new(operator: ClientId, change: &PostedChange) -> Self {
        Self { change: change.digest(), operator, policy_revision: change.policy_revision() }
    }
}

impl Safeguards {
    pub fn is_empty(&self) -> bool {
        self.withdrawals.is_empty() && self.suspended_readers.is_empty() && self.order.is_empty()
    }

    /// Makes an operator's signature on a change void.
    pub fn withdraw(&mut self, operator: ClientId, change: &PostedChange) -> Result<(), WithdrawalError> {
        let withdrawal = Withdrawal::new(operator, change);
        let own = self.withdrawals.iter().filter(|other| other.operator == operator);
        if !self.withdrawals.contains(&withdrawal) && own.count() >= MAX_WITHDRAWALS {
            return Err(WithdrawalError::TooMany);
        }
        self.withdrawals.insert(withdrawal);
        Ok(())
    }

    /// Records the position of a withdrawal, and the revision of the clients at which it can be forgotten.
    pub fn order_withdrawal(&mut self, operator: ClientId, change: &PostedChange, sequence: SequenceNumber) {
        self.order.last_withdrawals.insert(operator, sequence);
        if let Some(edits) = change.client_edits() {
            self.order.withdrawn_client_edits.insert(change.digest(), edits.revision);
        }
    }

    /// Makes an operator's signature on a change valid again.
    pub fn reinstate(&mut self, operator: ClientId, change: &PostedChange) {
        self.withdrawals.remove(&Withdrawal::new(operator, change));
        if self.withdrawn_from(change.digest()).is_empty() {
            self.order.withdrawn_client_edits.remove(&change.digest());
        }
    }

    /// The verified approvals of a change without the withdrawn ones. Fails if fewer than `required` are left.
    pub fn standing(&self, change: Digest, approvals: &[Approval], required: u32) -> Result<Vec<Approval>, ChangeError> {
        let withdrawn = self.withdrawn_from(change);
        let mut standing = approvals.to_vec();
        standing.retain(|approval| !withdrawn.contains(&approval.operator));
        let found = u32::try_from(standing.len()).unwrap_or(u32::MAX);
        if found < required { Err(ChangeError::TooFewSignatures { found, required }) } else { Ok(standing) }
    }

    /// Forgets the withdrawals from changes of the policy that are stale at this revision.
    pub fn reach_policy_revision(&mut self, revision: u64) {
        self.withdrawals.retain(|withdrawal| withdrawal.policy_revision.is_none_or(|replaced| replaced >= revision));
    }

    /// Counts a change of the clients, and forgets the withdrawals from those that it makes stale.
    pub fn reach_client_revision(&mut self, revision: u64) {
        self.order.client_revision = revision;
        let stale: BTreeMap<Digest, u64> = self.order.withdrawn_client_edits.extract_if(.., |_, own| *own < revision).collect();
        self.withdrawals.retain(|withdrawal| !stale.contains_key(&withdrawal.change));
    }

    /// Forgets all withdrawals, because every change of the old epoch is stale.
    pub fn end_epoch(&mut self) {
        self.withdrawals.clear();
        self.order.last_withdrawals.clear();
        self.order.withdrawn_client_edits.clear();
    }

    /// The operators whose signature on a change is void.
    pub fn withdrawn_from(&self, change: Digest) -> Vec<ClientId> {
        let of_change = self.withdrawals.iter().filter(|withdrawal| withdrawal.change == change);
        of_change.map(|withdrawal| withdrawal.operator).collect()
    }
}
