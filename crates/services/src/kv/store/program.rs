//! The store that holds a program's state (R40). Clients read it like any other, but only the outcomes of calls change its keys.

use super::KeyValueStore;
use crate::kv::access::{AccountId, DEFAULT_ID, Writer};
use crate::kv::changes::Change;
use crate::kv::entries::StoredEntry;
use crate::kv::evaluate::Walk;
use crate::kv::planned_writes::PlannedWrites;
use crate::kv::program::{Audience, CallNote, INVALID_TOKEN, Origin, entry_bytes};
use crate::kv::work::Work;
use crate::kv::{Command, Denial, Interval, Login, MAX_USER_NAME_BYTES, Policy, StoreError};
use itertools::Itertools;
use pbft_chunkmap::Sizes;
use pbft_message::{Blob, ClientId, PROGRAM_STORE_VERSION, ServiceParameters, codec};
use pbft_protocol::service::Service;
use std::sync::Arc;

/// The keys that one step of a walk passes. A step looks that far ahead in the history.
const KEYS_PER_STEP: usize = 64;

#[doc(hidden)]
impl KeyValueStore {
    /// An empty store for a program's state, with this first policy.
    pub fn for_program(limits: &ServiceParameters, sizes: Sizes, policy: Policy) -> Self {
        // Only store versions 1 and 2 use the buckets.
        let mut store = Self::with_sizes(&ServiceParameters { buckets: 1, ..limits.clone() }, sizes.for_values_in_metadata());
        store.state.history.is_programs = true;
        store.storage.is_programs = true;
        store.set_version(PROGRAM_STORE_VERSION);
        store.state.set_policy(policy);
        store
    }

    /// Refuses a command that would change a program's keys, or would need a lease.
    pub(super) fn check_program_allows(&self, command: &Command) -> Result<(), StoreError> {
        let is_allowed =
            !self.state.is_programs() || command.is_read() || matches!(command, Command::Compact { .. } | Command::Auth(_));
        if is_allowed { Ok(()) } else { Err(Denial::Program.into()) }
    }

    /// The account that lists a client.
    pub fn account_of(&self, client: ClientId) -> Option<AccountId> {
        Some(self.state.access.account_of(client)).filter(|account| *account != DEFAULT_ID)
    }

    /// The name of an account.
    pub fn account_name(&self, account: AccountId) -> &str {
        self.state.access.policy().name(account)
    }

    /// The names of the accounts that have a client, in ascending order.
    pub fn account_names(&self) -> Vec<String> {
        let accounts = self.state.access.policy().accounts.iter().skip(1).filter(|account| !account.keys.is_empty());
        accounts.map(|account| account.name.clone()).sorted().collect()
    }

    /// The number of changes of the policy so far.
    pub fn policy_revision(&self) -> u64 {
        self.state.access.policy().revision
    }

    /// The user of a call. Once an account has enabled authentication, the callers of its gateways and its bound keys need a valid one.
    pub fn user_of(&self, client: ClientId, login: Option<&Login>, is_from_gateway: bool) -> Result<Option<String>, Denial> {
        let member = self.state.access.member(client)?;
        if member.users.is_enabled && (is_from_gateway || member.user.is_some()) {
            return Ok(member.log_in(login)?.user.map(str::to_owned));
        }
        // A token from before authentication was disabled proves nothing. Without its user, a retry would run again.
        if login.is_some_and(|login| login.generation.is_some_and(|generation| generation != INVALID_TOKEN)) {
            return Err(Denial::StaleLogin);
        }
        let certified = login.map(|login| login.user.as_str());
        match member.user.or(certified).filter(|user| !user.is_empty()) {
            Some(user) if user.len() > MAX_USER_NAME_BYTES => Err(Denial::User),
            user => Ok(user.map(str::to_owned)),
        }
    }

    /// Refuses all reads of keys while the first state is incomplete, or allows them again.
    pub const fn set_loading(&mut self, is_loading: bool) {
        self.state.is_importing = is_loading;
    }

    /// Whether the first state is incomplete.
    pub const fn is_loading(&self) -> bool {
        self.state.is_importing
    }

    /// The result of the call with this number, if its note is still in the history.
    pub fn result_of_call(&self, number: u64) -> Option<Vec<u8>> {
        let parts = self.state.history.notes(number).filter(|note| matches!(Audience::of(note.key()), Audience::ReadersOfAll(_)));
        let note = Vec::from_iter(parts.map(|part| part.value().into_owned())).concat();
        Some(codec::decode::<CallNote<'_>>(&note).ok()?.result.to_vec())
    }

    /// The value of a *row*. Rows are the executor's own data, which no client can read, and which have no history.
    pub fn row(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.state.entries.map.as_ref()?.executor_row(key)
    }

    /// Offers the rows from `start` to before `end`, until `take` refuses one.
    pub fn walk_rows(&self, start: &[u8], end: &[u8], mut take: impl FnMut(Vec<u8>, Vec<u8>) -> bool) {
        let work = Work::new(u64::MAX);
        for (key, value) in self.state.entries.map.iter().flat_map(|map| map.executor_rows(start, end, &work)) {
            if !take(key, value) {
                break;
            }
        }
    }

    /// Writes or removes a row.
    pub fn set_row(&mut self, key: &[u8], value: Option<&[u8]>) {
        if let Some(map) = &mut self.state.entries.map {
            map.set_executor_row(key, value);
        }
    }

    /// Whether all keys can be read as they were at a revision.
    pub fn is_readable(&self, revision: u64) -> bool {
        (self.state.history.highest_floor().compacted..=self.state.revision).contains(&revision)
    }

    /// A key's value at a [readable](Self::is_readable) revision.
    pub fn value_at(&self, key: &[u8], revision: u64) -> Option<Vec<u8>> {
        let entry = if revision < self.state.revision { self.state.entry_at(key, revision) } else { self.state.entries.get(key) };
        Some(entry?.value().into_owned())
    }

    /// Offers the keys and values of a range at a [readable](Self::is_readable) revision, until `take` refuses one.
    pub fn walk_at(&self, keys: Interval, revision: u64, mut take: impl FnMut(&[u8], &[u8]) -> bool) {
        let mut has_ended = keys.is_empty();
        let mut walk = Walk::new(keys, revision);
        while !has_ended {
            let is_at_end = walk.step(&self.state, KEYS_PER_STEP, |entry| {
                has_ended = !take(entry.key(), &entry.value());
                !has_ended
            });
            has_ended |= is_at_end;
        }
    }

    /// Plans new values for different keys. `None` deletes a key.
    pub fn plan_writes(&self, writes: &[(Blob, Option<Blob>)]) -> PlannedWrites {
        let revision = self.state.revision.saturating_add(1);
        let mut planned = PlannedWrites::default();
        for (key, value) in writes {
            let old = self.state.entries.get(key);
            if let Some(old) = &old {
                planned.removed_bytes = planned.removed_bytes.saturating_add(entry_bytes(key, old.value_len()));
            }
            if let Some(value) = value {
                planned.added_bytes = planned.added_bytes.saturating_add(entry_bytes(key, value.len()));
            }
            let old = old.map(|old| old.metadata());
            let (create_revision, version) = old.map_or((revision, 1), |old| (old.create_revision, old.version.saturating_add(1)));
            let metadata = [create_revision, revision, version, 0].map(u64::to_le_bytes);
            let entry = value.as_ref().map(|value| StoredEntry::from_parts(key, value, metadata.as_flattened()));
            if old.is_some() || entry.is_some() {
                planned.changes.push(Change { key: Arc::from(&**key), entry });
            }
        }
        planned
    }

    /// Makes writes that belong to a state which is being filled. No revision may be readable that has only a part of that state.
    pub fn commit_without_history(&mut self, planned: PlannedWrites) {
        self.state.time = None;
        self.state.commit_unrecorded(planned.changes);
    }

    /// Makes writes that were planned for the present revision, at the agreed `time`.
    pub fn commit_writes(&mut self, planned: PlannedWrites, author: Option<Origin<'_>>, time: Option<u64>) {
        let writer = author.map(|Origin { account, client, user }| Writer {
            account,
            client,
            user: user.map(str::to_owned),
            approvers: Vec::new(),
        });
        self.state.time = time;
        self.state.commit(planned.changes, writer.as_ref());
    }
}
