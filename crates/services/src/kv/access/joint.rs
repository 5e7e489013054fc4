//! A joint write that waits for approvals.

use super::key_set::{Interval, KeySet};
use super::policy::{AccountId, Guard, Policy};
use super::writer::Writer;
use crate::kv::{Action, JointError, LeaseId, Put, RangeEnd, Transaction};
use pbft_crypto::Digest;
use pbft_message::{Blob, ClientId, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of times that each account has withdrawn its approval of each joint write.
pub(in crate::kv) type Withdrawals = BTreeMap<(LeaseId, AccountId), u64>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::kv) struct Proposal {
    pub digest: Digest,
    pub proposer: Writer,
    /// The encoded transaction, which takes far less memory than the decoded one.
    pub transaction: Blob,
    /// The keys that any of its branches may change.
    written: KeySet,
    /// The accounts that have approved, each with the key that did so.
    pub approvals: BTreeMap<AccountId, ClientId>,
}

impl Proposal {
    /// `nonce` must differ for each proposal, so that no approval fits a second one.
    pub fn new(transaction: &[Transaction], proposer: Writer, nonce: [u64; 2]) -> Result<Self, JointError> {
        let written = transaction.iter().flat_map(Transaction::actions).filter_map(|action| match action {
            Action::Put(Put { key, value: Some(_), lease: Some(0), previous: false }) => {
                Some(Ok(Interval::new(key, &RangeEnd::Start)))
            }
            Action::Delete { keys, previous: false } => Some(Ok(keys.into())),
            Action::Nested(_) => None,
            _ => Some(Err(JointError::NotOnlyWrites)),
        });
        let (written, transaction) = (written.collect::<Result<_, _>>()?, Blob::from(codec::encode(&transaction)));
        let digest = Digest::of("pbft joint write", &[&codec::encode(&(nonce, &proposer)), &transaction]);
        Ok(Self { digest, proposer, transaction, written, approvals: BTreeMap::new() })
    }

    /// The guards that it must satisfy under a policy.
    pub fn guards<'a>(&self, policy: &'a Policy) -> impl Iterator<Item = &'a Guard> {
        policy.guards.iter().filter(|guard| self.written.overlaps(&guard.keys))
    }

    /// Whether one of those guards lists the account.
    pub fn asks(&self, account: AccountId, policy: &Policy) -> bool {
        self.guards(policy).any(|guard| guard.accounts.iter().any(|name| name == policy.name(account)))
    }

    /// The proposer, with the accounts whose approvals count. An approval ends when its key leaves the account.
    pub fn writer(&self, policy: &Policy) -> Writer {
        let is_member = |(id, client): &(&AccountId, &ClientId)| {
            policy.accounts.get(usize::from(**id)).is_some_and(|account| account.keys.iter().any(|key| key.client == **client))
        };
        Writer { approvers: self.approvals.iter().filter(is_member).map(|(id, _)| *id).collect(), ..self.proposer.clone() }
    }

    /// The keys that gave these accounts' approvals.
    pub fn keys_of(&self, approvers: &[AccountId]) -> Vec<ClientId> {
        approvers.iter().filter_map(|account| self.approvals.get(account)).copied().collect()
    }

    pub fn is_approved(&self, policy: &Policy) -> bool {
        let approvers = self.writer(policy).author(policy).approvers;
        let approvals = |guard: &Guard| guard.accounts.iter().filter(|name| approvers.contains(name)).count();
        self.guards(policy).all(|guard| approvals(guard) >= guard.threshold as usize)
    }
}
