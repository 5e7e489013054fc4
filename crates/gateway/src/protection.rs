//! The protection of a store's keys, which a copy of them must keep.

use pbft_client::{Client, ClientError};
use pbft_kv::{Error, Store};
use pbft_message::codec;
use pbft_services::kv::{
    Account, AccountStatus, AuthCommand, AuthResult, DEFAULT_ACCOUNT, Denial, Guard, KeySet, Policy, Query, SealedRanges,
    StoreError,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A store's guards and seals, and the keys that its accounts and passwords protect.
///
/// etcd snapshots hold its encoding, so a change of the fields needs a new name in the database's schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// In ascending order.
    pub(crate) guards: Vec<GuardedRange>,
    pub(crate) sealed: SealedRanges,
    /// The keys that an account with passwords may use, and those that an account without them may use.
    pub(crate) with_login: KeySet,
    pub(crate) without_login: KeySet,
    /// The keys that any client may read and write, without an account or a password.
    pub(crate) public: [KeySet; 2],
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GuardedRange {
    pub guard: Guard,
    pub is_append_only: bool,
}

impl Protection {
    /// The protection under a policy. `needs_login` says for each of its accounts whether that has enabled authentication.
    pub fn new(policy: &Policy, needs_login: &[bool]) -> Self {
        let accounts_where = |wanted: bool| {
            let all = policy.accounts.iter().enumerate();
            all.filter(move |(id, _)| needs_login.get(*id).copied().unwrap_or(false) == wanted).map(|(_, account)| account)
        };
        let usable = |account: &Account| [account.read.intervals(), account.write.intervals()].concat();
        let public = accounts_where(false).find(|account| account.name == DEFAULT_ACCOUNT);

        let describe = |guard: &Guard| GuardedRange { guard: guard.clone(), is_append_only: policy.is_append_only(guard) };
        let mut guards: Vec<GuardedRange> = policy.guards.iter().map(describe).collect();
        guards.sort_by(|one, other| one.guard.keys.start.cmp(&other.guard.keys.start));
        Self {
            guards,
            sealed: policy.sealed.clone(),
            with_login: accounts_where(true).flat_map(usable).collect(),
            without_login: accounts_where(false).flat_map(usable).collect(),
            public: public.map(|account| [account.read.clone(), account.write.clone()]).unwrap_or_default(),
        }
    }

    /// The protection of an etcd, which has at most its passwords.
    pub(crate) fn of_etcd(needs_login: bool) -> Self {
        Self::new(&Policy::open(), &[needs_login])
    }

    /// Asks a cluster for its protection.
    pub(crate) async fn read(store: &Store) -> Result<Self, Error> {
        let (report, auth_status) = tokio::join!(Box::pin(store.policy()), Box::pin(store.auth(AuthCommand::Status)));
        let policy = match report {
            Err(Error::Store(StoreError::Unsupported)) => return Ok(Self::of_etcd(false)),
            report => report?.policy,
        };
        let mut needs_login = agreed_logins(store.client()).await?;
        needs_login.resize(policy.accounts.len(), false);

        // The replicas' reports may lag, and the client may have enabled authentication a moment ago.
        let own_key = policy.accounts.iter().enumerate().find_map(|(id, account)| {
            account.keys.iter().find(|key| key.client == store.client().id()).map(|key| (id, key.user.is_some()))
        });
        let (own_id, is_bound) = own_key.unwrap_or_default();
        let is_enabled = match auth_status {
            Ok((AuthResult::Status { is_enabled, .. }, _)) => is_enabled,
            Ok(_) => return Err(Error::UnexpectedResult),
            // A key that is bound to a user is denied this even while authentication is disabled.
            Err(Error::Store(StoreError::Denied(Denial::User))) if is_bound => return Ok(Self::new(&policy, &needs_login)),
            Err(Error::Store(StoreError::Denied(Denial::User))) => true,
            Err(error) => return Err(error),
        };
        if let Some(own) = needs_login.get_mut(own_id) {
            *own = is_enabled;
        }
        Ok(Self::new(&policy, &needs_login))
    }

    /// Whether any key needs a password.
    pub(crate) fn has_logins(&self) -> bool {
        !self.with_login.intervals().is_empty()
    }

    /// The guard on a key.
    pub(crate) fn guard_around(&self, key: &[u8]) -> Option<&GuardedRange> {
        let first = self.guards.partition_point(|range| range.guard.keys.ends_by(key));
        self.guards.get(first).filter(|range| *range.guard.keys.start <= *key)
    }
}

/// Whether each account has enabled authentication, as f + 1 replicas report alike.
async fn agreed_logins(client: &Client) -> Result<Vec<bool>, ClientError> {
    let needed = client.chain().head().amended().weak_quorum();
    let mut answers = client.query_service(Query::Accounts.encode()).await?;
    let mut support = BTreeMap::<Vec<bool>, usize>::new();
    let agreement = async {
        loop {
            let (_, answer) = answers.next_repeating().await?;
            // A store without accounts gives an empty answer.
            let accounts: Vec<AccountStatus> = codec::decode(&answer).unwrap_or_default();
            let claim: Vec<bool> = accounts.iter().map(|account| account.needs_login).collect();
            let count = support.entry(claim.clone()).or_default();
            *count = count.saturating_add(1);
            if *count >= needed {
                return Some(claim);
            }
        }
    };
    tokio::time::timeout(client.timeout(), agreement).await.ok().flatten().ok_or(ClientError::NoAgreement)
}
