//! The replicated state of access control. The policy has one chunk, and each account one for its users and joint writes.

use super::caller::Caller;
use super::joint::Proposal;
use super::key_set::KeySet;
use super::policy::{AccountId, DEFAULT_ID, MAX_ACCOUNTS, Policy};
use super::sealed::SealedFormat;
use super::transition::Move;
use super::users::Users;
use crate::kv::{Denial, LeaseId, RightsVersion};
use pbft_crypto::Digest;
use pbft_message::{ClientId, codec};
use pbft_protocol::service::PolicySummary;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const POLICY_CHUNK: u32 = MAX_ACCOUNTS as u32;
pub(in crate::kv) const ACCESS_CHUNKS: u32 = POLICY_CHUNK + 1;

/// The part of an account that the account itself changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct AccountData {
    pub users: Users,
    /// The joint writes that it has proposed.
    pub proposals: BTreeMap<LeaseId, Proposal>,
}

impl AccountData {
    /// The size of the proposed transactions.
    pub fn proposed_bytes(&self) -> usize {
        self.proposals.values().map(|proposal| proposal.transaction.len()).sum()
    }

    /// The size that sets the price of a change, after which the chunk is copied and hashed again.
    pub fn bytes(&self) -> usize {
        self.users.bytes.saturating_add(self.proposed_bytes())
    }
}

/// The contents of the chunks. A clone shares each until it changes.
#[derive(Clone, Debug)]
pub(in crate::kv) struct AccessChunks {
    policy: Arc<Policy>,
    /// One item for each of the policy's accounts.
    accounts: Vec<Arc<AccountData>>,
}

impl AccessChunks {
    pub fn chunk(&self, index: u32) -> Vec<u8> {
        match index {
            POLICY_CHUNK if !self.policy.sealed.all().is_empty() => {
                codec::encode(&(&*self.policy, &self.policy.append_only, &self.policy.sealed))
            }
            POLICY_CHUNK if self.policy.append_only.intervals().is_empty() => codec::encode(&*self.policy),
            POLICY_CHUNK => codec::encode(&(&*self.policy, &self.policy.append_only)),
            id => self.accounts.get(id as usize).map(|data| codec::encode(&**data)).unwrap_or_default(),
        }
    }

    pub fn policy_digest(&self) -> Digest {
        Digest::of("pbft policy", &[&self.chunk(POLICY_CHUNK)])
    }
}

/// The chunks, with indexes of the policy.
#[derive(Debug)]
pub(in crate::kv) struct Access {
    chunks: AccessChunks,
    /// The account of each listed client.
    members: Arc<BTreeMap<ClientId, AccountId>>,
    guarded: KeySet,
    /// The chunks that changed since the last call of `changed_chunks`.
    changed: BTreeSet<u32>,
}

impl Default for Access {
    fn default() -> Self {
        Self::new(Policy::open(), Vec::new())
    }
}

impl Access {
    /// All chunks that are in use count as changed.
    fn new(policy: Policy, mut accounts: Vec<Arc<AccountData>>) -> Self {
        accounts.resize_with(policy.accounts.len(), Arc::default);
        let numbered = policy.accounts.iter().zip(0..=AccountId::MAX);
        Self {
            members: Arc::new(numbered.flat_map(|(account, id)| account.keys.iter().map(move |key| (key.client, id))).collect()),
            guarded: policy.guards.iter().map(|guard| guard.keys.clone()).collect(),
            changed: (0..).take(accounts.len()).chain([POLICY_CHUNK]).collect(),
            chunks: AccessChunks { policy: Arc::new(policy), accounts },
        }
    }

    pub fn restore(mut chunks: Vec<Vec<u8>>) -> Result<Self, codec::DecodeError> {
        let bytes = chunks.pop().unwrap_or_default();
        let policy = if let Ok((policy, append_only, sealed)) = codec::decode(&bytes) {
            Policy { append_only, sealed, ..policy }
        } else if let Ok((policy, append_only)) = codec::decode(&bytes) {
            Policy { append_only, ..policy }
        } else {
            codec::decode(&bytes)?
        };
        let accounts = chunks.iter().take(policy.accounts.len()).map(|chunk| codec::decode(chunk).map(Arc::new));
        Ok(Self { changed: BTreeSet::new(), ..Self::new(policy, accounts.collect::<Result<_, _>>()?) })
    }

    pub const fn chunks(&self) -> &AccessChunks {
        &self.chunks
    }

    pub fn changed_chunks(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.changed)
    }

    pub fn policy(&self) -> &Policy {
        &self.chunks.policy
    }

    pub fn set_policy(&mut self, policy: Policy) {
        *self = Self::new(policy, std::mem::take(&mut self.chunks.accounts));
    }

    /// Gives the new account of a client the users of its old one.
    pub fn copy_users(&mut self, moved: Move) {
        if let Some(users) = self.data(moved.from).map(|data| data.users.copied_to(moved.to)) {
            self.change(moved.to, |data| data.users = users);
        }
    }

    pub fn summary(&self) -> PolicySummary {
        PolicySummary { revision: self.policy().revision, accounts: self.members.clone() }
    }

    /// Whether the operators have set a policy.
    pub fn has_accounts(&self) -> bool {
        self.policy().revision > 0
    }

    /// Whether every client may do everything.
    pub fn is_open(&self) -> bool {
        // Revision 0 of a program's policy gives no right to write.
        let may_write = self.policy().accounts.first().is_some_and(|default| !default.write.intervals().is_empty());
        !self.has_accounts() && may_write && self.data(DEFAULT_ID).is_some_and(|data| !data.users.is_enabled)
    }

    pub fn account_of(&self, client: ClientId) -> AccountId {
        self.members.get(&client).copied().unwrap_or(DEFAULT_ID)
    }

    pub fn is_guarded(&self, key: &[u8]) -> bool {
        self.guarded.around(key).is_some()
    }

    pub fn is_append_only(&self, key: &[u8]) -> bool {
        self.policy().append_only.contains(key)
    }

    pub fn may_compact(&self, id: AccountId) -> bool {
        self.policy().accounts.get(usize::from(id)).is_some_and(|account| account.may_compact)
    }

    /// A client with all of its account's rights. Most commands must [log it in](Caller::log_in) first.
    pub fn member(&self, client: ClientId) -> Result<Caller<'_>, Denial> {
        let id = self.account_of(client);
        let (account, data) = self.policy().accounts.get(usize::from(id)).zip(self.data(id)).ok_or(Denial::Account)?;
        let user = account.keys.iter().find(|key| key.client == client).and_then(|key| key.user.as_deref());
        Ok(Caller {
            client,
            id,
            account,
            users: &data.users,
            user,
            roles: None,
            guarded: &self.guarded,
            append_only: &self.policy().append_only,
            sealed: &self.policy().sealed,
            sealed_format: SealedFormat::V1,
            has_reserved_keys: false,
        })
    }

    /// Whether `signer` may shut out `client`. The clients of the default account need not belong together.
    pub fn may_suspend(&self, signer: ClientId, client: ClientId) -> bool {
        let is_gateway_of_account =
            |key: Caller<'_>| key.user.is_none() && key.id != DEFAULT_ID && key.id == self.account_of(client);
        signer == client || self.member(signer).is_ok_and(is_gateway_of_account)
    }

    pub fn rights_version(&self, client: ClientId) -> RightsVersion {
        let users = self.data(self.account_of(client)).map_or(0, |data| data.users.revision);
        RightsVersion { policy: self.policy().revision, users }
    }

    pub fn data(&self, id: AccountId) -> Option<&AccountData> {
        self.chunks.accounts.get(usize::from(id)).map(Arc::as_ref)
    }

    pub fn change(&mut self, id: AccountId, change: impl FnOnce(&mut AccountData)) {
        if let Some(data) = self.chunks.accounts.get_mut(usize::from(id)) {
            change(Arc::make_mut(data));
            self.changed.insert(id.into());
        }
    }

    /// The joint write that expires with a lease of `account`.
    pub fn proposal(&self, account: AccountId, lease: LeaseId) -> Option<&Proposal> {
        self.data(account)?.proposals.get(&lease)
    }

    pub fn proposals(&self) -> impl Iterator<Item = (&LeaseId, &Proposal)> {
        self.chunks.accounts.iter().flat_map(|data| &data.proposals)
    }
}
