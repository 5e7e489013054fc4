//! Announces the entries that a group of commands will read, so that the executor waits for the disk twice, and not twice for each:
//! once for the blocks of the index, and once for the values.

use super::KeyValueStore;
use crate::kv::table::MapTable;
use crate::kv::work::Work;
use crate::kv::{Action, Command, DeferrableRead, Invocation, KeyRange, RangeEnd};
use pbft_message::{Blobs, ClientId};

/// The limits for one request. Nobody is charged for prefetching, because it differs between replicas.
pub(super) const MAX_PREFETCH_BYTES: usize = 1 << 20;
const MAX_OPERATIONS: usize = 256;
const MAX_COMMAND_KEYS: usize = 256;
/// The index remembers about this many lookups, so a round need not repeat them.
const MAX_KEYS: usize = 2048;
const MAX_AUTHORISATION_WORK: u64 = 100_000;
/// A request holds few larger operations, and decoding them twice would copy their values.
const MAX_OPERATION_BYTES: usize = 64 << 10;

impl KeyValueStore {
    pub(super) fn prefetch_commands(&self, client: ClientId, operations: &Blobs, max_bytes: usize) {
        let Some(map) = self.slow_map() else { return };
        let work = Work::new(MAX_AUTHORISATION_WORK);
        let small = operations.each().take(MAX_OPERATIONS).filter(|operation| operation.len() <= MAX_OPERATION_BYTES);
        let mut commands = Vec::new();
        for Invocation { login, command } in small.map(DeferrableRead::invocation_of).filter_map(Invocation::decode) {
            if single_keys(&command).is_empty() {
                continue;
            }
            // The time of a lookup could reveal a forbidden key.
            if self.state.authorise((client, login.as_ref()), &command, &work).is_err() {
                break;
            }
            commands.push(command);
        }
        prefetch(map, commands.iter().flat_map(single_keys).take(MAX_COMMAND_KEYS), max_bytes);
    }

    /// Announces that a program will read or replace the entries of these keys.
    #[doc(hidden)]
    pub fn prefetch_keys<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        if let Some(map) = self.slow_map() {
            prefetch(map, keys, MAX_PREFETCH_BYTES);
        }
    }

    /// The entries, if their reads wait for a disk.
    fn slow_map(&self) -> Option<&MapTable> {
        self.state.entries.map.as_ref().filter(|map| map.store().has_slow_reads())
    }
}

fn prefetch<'a>(map: &MapTable, keys: impl Iterator<Item = &'a [u8]>, max_bytes: usize) {
    let keys = Vec::from_iter(keys.take(MAX_KEYS));
    if keys.len() < 2 {
        return;
    }
    for key in &keys {
        map.prefetch_index(key);
    }
    let mut bytes = 0_usize;
    for entry in keys.iter().filter_map(|key| map.get(key)) {
        bytes = bytes.saturating_add(entry.value_len());
        if bytes > max_bytes {
            return;
        }
        entry.prefetch();
    }
}

/// The keys that a command names singly. A write reads the value that it replaces, for the history.
fn single_keys(command: &Command) -> Vec<&[u8]> {
    match command {
        Command::Action(action) => Vec::from_iter(key_of(action)),
        Command::Transaction(transactions) => {
            let mut keys = Vec::new();
            for transaction in transactions {
                keys.extend(transaction.conditions.iter().filter_map(|condition| only_key(&condition.keys)));
                keys.extend(transaction.success.iter().chain(&transaction.failure).filter_map(key_of));
            }
            keys.dedup();
            keys
        }
        _ => Vec::new(),
    }
}

fn key_of(action: &Action) -> Option<&[u8]> {
    match action {
        Action::Put(put) => Some(&put.key),
        Action::Range(range) => only_key(&range.keys),
        Action::Delete { keys, .. } => only_key(keys),
        Action::Nested(_) => None,
    }
}

fn only_key(keys: &KeyRange) -> Option<&[u8]> {
    (keys.end == RangeEnd::Start).then_some(&keys.start)
}
