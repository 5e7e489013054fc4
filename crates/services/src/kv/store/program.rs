//! The store that holds a program's state (R40). Clients read it like any other, but only the outcomes of calls change its keys.

use super::KeyValueStore;
use crate::kv::access::{AccountId, DEFAULT_ID, Writer};
use crate::kv::changes::Change;
use crate::kv::entries::StoredEntry;
use crate::kv::evaluate::Walk;
use crate::kv::planned_writes::PlannedWrites;
use crate::kv::{Command, Denial, Entry, Interval, Policy, StoreError};
use pbft_chunkmap::Sizes;
use pbft_message::{Blob, ClientId, PROGRAM_STORE_VERSION, ServiceParameters};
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
        store.is_programs = true;
        store.storage.keeps_short_values = true;
        store.set_version(PROGRAM_STORE_VERSION);
        store.state.set_policy(policy);
        store
    }

    /// Refuses a command that would change a program's keys, or would need a lease.
    pub(super) fn check_program_allows(&self, command: &Command) -> Result<(), StoreError> {
        let is_allowed = !self.is_programs || command.is_read() || matches!(command, Command::Compact { .. } | Command::Auth(_));
        if is_allowed { Ok(()) } else { Err(Denial::Program.into()) }
    }

    /// The account that lists a client.
    pub fn account_of(&self, client: ClientId) -> Option<AccountId> {
        Some(self.state.access.account_of(client)).filter(|account| *account != DEFAULT_ID)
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
                planned.removed.add(key.len(), old.value_len());
            }
            if let Some(value) = value {
                planned.added.add(key.len(), value.len());
            }
            let old = old.map(|old| old.metadata());
            let (create_revision, version) = old.map_or((revision, 1), |old| (old.create_revision, old.version.saturating_add(1)));
            let entry = |value| Entry { key: key.clone(), value, create_revision, mod_revision: revision, version, lease: 0 };
            let entry = value.clone().map(|value| StoredEntry::new(&entry(value)));
            if old.is_some() || entry.is_some() {
                planned.changes.push(Change { key: Arc::from(&**key), entry });
            }
        }
        planned
    }

    /// Makes writes that were planned for the present revision, at the agreed `time`.
    pub fn commit_writes(&mut self, planned: PlannedWrites, author: Option<ClientId>, time: Option<u64>) {
        let writer = |client| {
            let bound_user = self.state.access.member(client).ok().and_then(|member| member.user.map(str::to_owned));
            Writer { account: self.state.access.account_of(client), client, user: bound_user, approvers: Vec::new() }
        };
        let writer = author.map(writer);
        self.state.time = time;
        self.state.commit(planned.changes, writer.as_ref());
    }
}
