//! Announces the values that a group of gets and puts will read, so that the executor waits for the disk once, and not for each.

use super::KeyValueStore;
use crate::kv::work::Work;
use crate::kv::{Action, Command, DeferrableRead, Invocation, RangeEnd};
use pbft_message::{Blobs, ClientId};

/// The limits for one request. Nobody is charged for prefetching, because it differs between replicas.
pub(super) const MAX_PREFETCH_BYTES: usize = 1 << 20;
const MAX_OPERATIONS: usize = 256;
const MAX_AUTHORISATION_WORK: u64 = 100_000;
/// A request holds few larger operations, and decoding them twice would copy their values.
const MAX_OPERATION_BYTES: usize = 16 << 10;

impl KeyValueStore {
    pub(super) fn prefetch_values(&self, client: ClientId, operations: &Blobs, max_bytes: usize) {
        let Some(map) = &self.state.entries.map else { return };
        if operations.len() < 2 || !map.store().has_slow_reads() {
            return;
        }
        let work = Work::new(MAX_AUTHORISATION_WORK);
        let mut bytes = 0_usize;
        let small = operations.each().take(MAX_OPERATIONS).filter(|operation| operation.len() <= MAX_OPERATION_BYTES);
        for Invocation { login, command } in small.map(DeferrableRead::invocation_of).filter_map(Invocation::decode) {
            let Some(key) = single_key(&command) else { continue };
            // The time of a lookup could reveal a forbidden key.
            if self.state.authorise((client, login.as_ref()), &command, &work).is_err() {
                return;
            }
            let Some(entry) = map.get(key) else { continue };
            bytes = bytes.saturating_add(entry.value_len());
            if bytes > max_bytes {
                return;
            }
            entry.prefetch();
        }
    }
}

/// The key of a get or a put. A put reads the value that it replaces, for the history.
fn single_key(command: &Command) -> Option<&[u8]> {
    match command {
        Command::Action(Action::Put(put)) => Some(&put.key),
        Command::Action(Action::Range(range)) if range.keys.end == RangeEnd::Start => Some(&range.keys.start),
        _ => None,
    }
}
