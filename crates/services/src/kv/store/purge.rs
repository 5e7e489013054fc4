//! Erases the deleted and replaced values of some keys from the whole state, in bounded steps (R39).

use super::KeyValueStore;
use super::call::Call;
use crate::kv::access::Caller;
use crate::kv::command::Stage;
use crate::kv::history::HistoryPurge;
use crate::kv::state::State;
use crate::kv::work::{Task, Work};
use crate::kv::{Action, Cursor, Denial, Interval, KeySet, LeaseId, Purge, PurgeCursor, PurgeProgress, StoreError, Transaction};
use pbft_message::codec;

/// A step begins no further segment once it has done this much work.
const STEP_WORK: u64 = 1_000_000;
/// The search of the results that are kept for retries is priced as if they had their default size.
const CACHED_RESULT_BYTES: usize = 32 << 20;

impl Purge {
    /// A purge needs the right to delete its keys. The old values of guarded keys are evidence, so erasing them also needs the right
    /// to compact. Without that right, a purge that spares values may still confirm that it has nothing to erase.
    pub(super) fn check_rights(&self, caller: &Caller<'_>, work: &Work) -> Result<(), Denial> {
        let keys = Interval::from(&self.keys);
        let sealed = caller.sealed.around(&keys.start).filter(|range| range.keys.reaches_end_of(&keys));
        if self.spared.is_some() && self.spared != sealed.map(|range| range.secret) {
            return Err(Denial::Sealed);
        }
        let unguarded = KeySet::default();
        let mut caller = *caller;
        if self.spared.is_some() || (caller.account.may_compact && caller.is_root()) {
            caller.guarded = &unguarded;
        }
        caller.check_action(&Action::Delete { keys: self.keys.clone(), previous: false }, work)
    }
}

impl KeyValueStore {
    pub(super) fn purge(&mut self, call: &Call<'_>, purge: &Purge) -> Result<PurgeProgress, StoreError> {
        // A step cannot stop within a segment, so a sender that is in debt must not begin one.
        call.work.whole_limit().ok_or(StoreError::Busy)?;
        let first = PurgeCursor { through: u64::MAX, stage: Stage::History { queue: 0, from: Cursor::start_of(0) } };
        let PurgeCursor { through, mut stage } = purge.from.unwrap_or(first);
        let through = through.min(self.state.revision);
        let account = call.writer.account;
        let is_trusted = call.is_root && self.state.access.may_compact(account);
        let may_erase = is_trusted || !self.state.has_guard_among(&(&purge.keys).into());
        let job = HistoryPurge { purge, through, account, may_erase, store: &*self.storage.chunks, work: call.work };

        let mut progress = PurgeProgress::default();
        loop {
            stage = match stage {
                Stage::History { queue, from } => {
                    let (versions, next) = self.state.history.purge_segment(&job, queue, from)?;
                    progress.versions = progress.versions.saturating_add(versions);
                    next
                }
                Stage::Map { slot } => {
                    let next = self.state.entries.map.as_mut().and_then(|map| map.erase_garbage(slot, &purge.keys, call.work));
                    next.map_or(Stage::Results, |slot| Stage::Map { slot })
                }
                // The results come last, because no later one can hold an erased value.
                Stage::Results => {
                    call.work.afford(Task::Load(CACHED_RESULT_BYTES));
                    self.finished_purges.push(purge.clone());
                    return Ok(PurgeProgress { joint_write: self.state.joint_write_with_value(purge, call.work), ..progress });
                }
            };
            if call.work.done() >= STEP_WORK {
                return Ok(PurgeProgress { next: Some(PurgeCursor { through, stage }), ..progress });
            }
        }
    }
}

impl State {
    fn has_guard_among(&self, keys: &Interval) -> bool {
        let keys = KeySet::from_iter([keys.clone()]);
        self.access.policy().guards.iter().any(|guard| keys.overlaps(&guard.keys))
    }

    fn joint_write_with_value(&self, purge: &Purge, work: &Work) -> Option<LeaseId> {
        let found = self.access.proposals().find(|(_, proposal)| {
            work.afford(Task::Load(proposal.transaction.len()));
            codec::decode::<Vec<Transaction>>(&proposal.transaction).is_ok_and(|all| purge.concerns_transactions(&all))
        });
        found.map(|(id, _)| *id)
    }
}
