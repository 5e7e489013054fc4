//! Notes whose writes make the store discard recent history. This serves monitoring, and is not part of the state.

use crate::kv::access::AccountId;
use std::collections::{BTreeMap, VecDeque};

/// A change counts as recent for this many microseconds. Kubernetes expects its history to last as long.
pub const RECENT_HISTORY_MICROS: u64 = 600_000_000;
const SAMPLE_INTERVAL: u64 = RECENT_HISTORY_MICROS / 60;
/// An account's lead in bytes is limited to the history's size divided by this, so that its older writes are forgotten.
const LEAD_DIVISOR: u64 = 16;

/// The recent changes that were discarded because of one account.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::kv) struct Discarded {
    pub changes: u64,
    /// The agreed time at which it last happened.
    pub last_time: u64,
}

#[derive(Debug, Default)]
pub(in crate::kv) struct Discards {
    /// Some of the recent revisions, oldest first.
    samples: VecDeque<Sample>,
    time: u64,
    /// The account that has lately added most bytes to the history, by Boyer and Moore's majority vote, and its lead.
    main_writer: AccountId,
    lead: u64,
    by_account: BTreeMap<AccountId, Discarded>,
}

#[derive(Debug)]
struct Sample {
    revision: u64,
    time: u64,
}

impl Discards {
    pub fn of(&self, account: AccountId) -> Discarded {
        self.by_account.get(&account).copied().unwrap_or_default()
    }

    /// Notes the agreed time of a new revision.
    pub fn observe(&mut self, revision: u64, time: u64) {
        self.time = time;
        if self.samples.back().is_none_or(|last| time.saturating_sub(last.time) >= SAMPLE_INTERVAL) {
            self.samples.retain(|sample| time.saturating_sub(sample.time) < RECENT_HISTORY_MICROS);
            self.samples.push_back(Sample { revision, time });
        }
    }

    pub(super) fn oldest_recent_revision(&self) -> u64 {
        self.samples.front().map_or(u64::MAX, |sample| sample.revision)
    }

    pub(super) const fn main_writer(&self) -> AccountId {
        self.main_writer
    }

    pub(super) fn blame(&mut self, account: AccountId, changes: u64) {
        if changes > 0 {
            let changes = changes.saturating_add(self.of(account).changes);
            self.by_account.insert(account, Discarded { changes, last_time: self.time });
        }
    }

    pub(super) fn count_record(&mut self, account: AccountId, bytes: u64, history_bytes: u64) {
        if account == self.main_writer {
            self.lead = self.lead.saturating_add(bytes).min(history_bytes / LEAD_DIVISOR);
            return;
        }
        if bytes > self.lead {
            self.main_writer = account;
        }
        self.lead = self.lead.abs_diff(bytes);
    }
}
