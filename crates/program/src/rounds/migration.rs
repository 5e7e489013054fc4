//! Copies the entries of format 1 into the store, a bounded step with each batch. Calls wait in the queue meanwhile.

use super::Executor;
use super::state::Migration;
use crate::entries::Entries;
use pbft_message::SequenceNumber;
use pbft_services::kv::program::{Changes, entry_bytes};

/// The bytes of one step, as the quota counts them.
const STEP_BYTES: u64 = 1 << 20;
/// More than the journal that any replica lets pass between two snapshots.
const FORCES_SNAPSHOT_BYTES: u64 = 1 << 40;

impl Executor {
    pub(super) fn migrate(&mut self, sequence: SequenceNumber) {
        let interval = self.configuration.amended().parameters.checkpoint_interval;
        if let Some(Migration::Copying(from)) = self.state.migration.clone() {
            let checkpoint = SequenceNumber(sequence.0.checked_next_multiple_of(interval).unwrap_or(0));
            self.state.migration = Some(self.copy_from(&from).map_or(Migration::Saving(checkpoint), Migration::Copying));
        }
        if let Some(Migration::Saving(checkpoint)) = self.state.migration {
            if self.old.take().is_some() {
                self.has_moved_chunks = true;
            }
            // A successor starts again at sequence number 0.
            if sequence >= checkpoint || checkpoint.above(sequence) > interval {
                self.state.migration = None;
                self.extra_replay_bytes = self.extra_replay_bytes.saturating_add(FORCES_SNAPSHOT_BYTES);
            }
        }
    }

    /// Does one step. Returns the key at which the next one starts.
    fn copy_from(&mut self, from: &str) -> Option<String> {
        let mut changes = Changes::new();
        let mut bytes = 0_u64;
        let mut next = None;
        let walked = self.old.as_ref()?.walk(from, None, &mut |key, value| {
            if bytes >= STEP_BYTES {
                next = Some(key);
                return false;
            }
            bytes = bytes.saturating_add(entry_bytes(key.as_bytes(), value.len()));
            changes.push((key.into_bytes().into(), Some(value.into_bytes().into())));
            true
        });
        if let Err(error) = walked {
            self.failure = Some(error);
        }
        self.store.commit_without_history(self.store.plan_writes(&changes));
        next
    }
}
