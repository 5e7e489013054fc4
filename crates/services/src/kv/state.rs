//! The store's contents.

use super::access::{Access, AccountId, Policy, Withdrawals};
use super::changes::Change;
use super::entries::StoredEntry;
use super::history::{History, RING_SLOTS, Record};
use super::leases::{ClockCorrection, LeaseClock, Leases};
use super::table::{BucketTable, EntryRef, MapTable, Storage, Table};
use super::version::{Rules, StoreVersion};
use super::work::{Debts, Spare};
use super::{Cursor, Denial, Entry, Event, EventPage, Range, StoreError};
use pbft_message::{Blob, DEFAULT_QUOTA_BYTES, codec};
use pbft_protocol::service::Usage;
use std::collections::BTreeMap;

/// The revision of a new store, as in etcd. In comparisons, 0 means "absent".
pub(super) const FIRST_REVISION: u64 = 1;

/// The space of an entry beyond its value and two copies of its key.
const ENTRY_OVERHEAD: u64 = 128;
/// The bytes that a lease counts towards the quota.
pub(super) const LEASE_BYTES: u64 = 128;
/// A page of events ends once it has this size.
const EVENT_PAGE_BYTES: usize = 256 << 10;
/// The size that a placeholder counts for, which also pays for the check of its key.
const PLACEHOLDER_BYTES: usize = 64;

/// The store's contents. A part that its version lacks keeps its initial value.
#[derive(Debug)]
pub(super) struct State {
    pub version: StoreVersion,
    pub revision: u64,
    pub entries: Table,
    pub history: History,
    pub leases: Leases,
    pub clock: LeaseClock,
    pub correction: ClockCorrection,
    /// Leases that fall due before this time get their grace, because a large deletion may have kept their renewals waiting (R25).
    pub paused_until: u64,
    /// The agreed time of the changes that are being made. It is not part of the state.
    pub time: Option<u64>,
    pub debts: Debts,
    pub spare: Spare,
    /// Before version 3, it restricts nobody and has no chunks.
    pub access: Access,
    pub withdrawals: Withdrawals,
    /// The epoch's quota, which the chunks do not hold.
    pub quota: u64,
    /// The number of entries in the register.
    pub register_entries: u64,
    /// The bytes that the entries and the register count towards the quota.
    pub entry_bytes: u64,
    /// The part of those bytes that counts against each account. The rest are the default account's.
    pub account_bytes: BTreeMap<AccountId, u64>,
    /// Whether an unfinished import has written all entries, or a program's first state is incomplete.
    pub is_importing: bool,
    /// Whether the revision has changed since the last call of `changed_chunks`.
    pub is_revised: bool,
}

/// The bytes that an entry counts towards the quota.
pub(super) fn quota_bytes(entry: &EntryRef<'_>) -> u64 {
    counted_bytes(entry.key().len(), entry.value_len())
}

const fn counted_bytes(key: usize, value: usize) -> u64 {
    (key.saturating_mul(2).saturating_add(value) as u64).saturating_add(ENTRY_OVERHEAD)
}

impl Entry {
    /// The bytes that the entry counts towards the quota.
    pub fn quota_bytes(&self) -> u64 {
        counted_bytes(self.key.len(), self.value.len())
    }
}

pub(super) fn stored_quota_bytes(entry: &StoredEntry) -> u64 {
    quota_bytes(&EntryRef::InMemory(entry))
}

impl State {
    /// A state of version 1.
    pub fn new(revision: u64, entries: BucketTable) -> Self {
        Self {
            version: StoreVersion::V1,
            revision,
            entry_bytes: entries.iter().map(stored_quota_bytes).sum(),
            entries: Table { buckets: entries, map: None },
            history: History::default(),
            leases: Leases::default(),
            clock: LeaseClock::default(),
            correction: ClockCorrection::default(),
            paused_until: 0,
            time: None,
            debts: Debts::default(),
            spare: Spare::default(),
            access: Access::default(),
            withdrawals: Withdrawals::new(),
            quota: DEFAULT_QUOTA_BYTES,
            register_entries: 0,
            account_bytes: BTreeMap::new(),
            is_importing: false,
            is_revised: false,
        }
    }

    pub fn rules(&self) -> Rules {
        self.version.rules()
    }

    /// Whether it is a program's state.
    pub const fn is_programs(&self) -> bool {
        self.history.is_programs
    }

    /// Switches to `version` if it is a later one. The entries and revisions stay, and the history starts at the switch from version 1.
    pub fn upgrade(&mut self, version: StoreVersion, storage: &Storage) {
        let before = self.rules();
        self.version = self.version.max(version);
        if self.rules().is_on_disk && !before.is_on_disk {
            self.entries.map = Some(MapTable::new(storage));
        }
        // Any account may have lost rights under the earlier version.
        if self.rules().has_strict_policy && !before.has_strict_policy && self.access.has_accounts() {
            (0..=AccountId::MAX).for_each(|account| self.leases.require_check(account));
        }
        if self.rules().has_commands && !before.has_commands {
            self.entries.buckets.stop_hashing_keys(0);
            if self.revision > FIRST_REVISION {
                self.history.discard_through(self.revision);
            }
        }
        if self.rules().has_zones && !before.has_zones {
            self.entries.start_separating();
            self.history.allow_zones(RING_SLOTS);
            self.cut_zones();
        }
    }

    pub fn set_policy(&mut self, policy: Policy) {
        self.access.set_policy(policy);
        self.cut_zones();
    }

    /// Gives the policy's ranges zones of their own. Zones are never joined, so expelling an account erases no evidence.
    fn cut_zones(&mut self) {
        for bound in self.access.policy().write_bounds() {
            self.history.cut(bound);
        }
    }

    pub fn usage(&self) -> Usage {
        let bytes = self.entry_bytes.saturating_add(LEASE_BYTES.saturating_mul(self.leases.len() as u64));
        Usage { bytes, quota: self.quota, history_bytes: self.history.size().total }
    }

    /// Refuses growth beyond the quota. Anything that does not grow the store passes, even above the quota.
    pub fn check_quota(&self, growth: u64) -> Result<(), StoreError> {
        let fits = growth == 0 || !self.rules().has_commands || self.usage().bytes.saturating_add(growth) <= self.quota;
        if fits { Ok(()) } else { Err(StoreError::NoSpace { quota: self.quota }) }
    }

    /// The net bytes that the changes add to the quota's count, or 0.
    pub fn growth(&self, changes: &[Change]) -> u64 {
        let added: u64 = changes.iter().filter_map(|change| change.entry.as_ref()).map(stored_quota_bytes).sum();
        // The lookups are needed only near the quota.
        if self.check_quota(added).is_ok() {
            return added;
        }
        added.saturating_sub(changes.iter().filter_map(|change| self.entries.get(&change.key)).map(|old| quota_bytes(&old)).sum())
    }

    /// Refuses changes without approvals if they replace a key in an append-only range, or bring one back (R29). This follows the
    /// evaluation, so that a transaction can create a key if it is absent.
    pub fn check_appends(&self, changes: &[Change]) -> Result<(), Denial> {
        let is_taken = |key: &[u8]| self.entries.get(key).is_some() || self.was_jointly_deleted(key);
        let needs_approval = |change: &Change| self.access.is_append_only(&change.key) && is_taken(&change.key);
        if changes.iter().any(needs_approval) { Err(Denial::Guarded) } else { Ok(()) }
    }

    /// Raises the revision to at least `revision`, and discards the history.
    pub fn skip_to(&mut self, revision: u64) {
        self.revision = self.revision.max(revision);
        self.history.discard_through(self.revision);
        self.is_revised = true;
    }

    /// A key's entry at an earlier revision that is still in the history.
    pub fn entry_at(&self, key: &[u8], revision: u64) -> Option<EntryRef<'_>> {
        self.history.overwritten(key, revision).unwrap_or_else(|| self.entries.get(key))
    }

    /// Checks that a range can be read at its revision; 0 stands for the current one.
    pub fn check_readable(&self, range: &Range) -> Result<(), StoreError> {
        if range.revision == 0 {
            return Ok(());
        }
        self.check_revision(range.revision, self.history.floor_of(&range.keys).compacted)
    }

    fn check_revision(&self, revision: u64, oldest: u64) -> Result<(), StoreError> {
        match revision {
            _ if revision > self.revision => Err(StoreError::FutureRevision { current: self.revision }),
            1.. if revision < oldest => Err(StoreError::Compacted { oldest }),
            _ => Ok(()),
        }
    }

    /// Checks that a compaction would raise the floor of some zone.
    pub fn check_compactable(&self, revision: u64) -> Result<(), StoreError> {
        let oldest = self.history.zones().lowest_floor().compacted;
        if oldest > 0 && revision <= oldest {
            return Err(StoreError::Compacted { oldest });
        }
        self.check_revision(revision, oldest)
    }

    /// The events from `cursor` on, or `None` if there are none yet. Those that fail `may_read` become placeholders.
    pub fn events(&self, cursor: Cursor, may_read: impl Fn(&[u8]) -> bool, may_continue: impl Fn() -> bool) -> Option<EventPage> {
        if cursor.revision > self.revision {
            return None;
        }
        let oldest = self.history.highest_floor().oldest_event;
        if cursor.revision < oldest {
            return Some(EventPage::Compacted { oldest });
        }
        let mut records = self.history.records_from(cursor).peekable();
        let (mut events, mut bytes) = (Vec::new(), 0_usize);
        while bytes < EVENT_PAGE_BYTES
            && may_continue()
            && let Some(Record { at: Cursor { revision, .. }, key, previous, .. }) = records.next()
        {
            let ends_revision = records.peek().is_none_or(|next| next.at.revision > *revision);
            if !may_read(key) {
                bytes = bytes.saturating_add(PLACEHOLDER_BYTES);
                events.push(Event { revision: *revision, key: Blob::default(), entry: None, previous: None, ends_revision });
                continue;
            }
            let entry = self.entry_at(key, *revision);
            let previous = previous.as_ref().filter(|_| *revision > self.history.purged.floor_of_key(key).compacted);
            let event = Event {
                revision: *revision,
                key: Blob::from(&**key),
                entry: entry.map(|entry| entry.to_entry()),
                previous: previous.map(|previous| previous.as_entry().to_entry()),
                ends_revision,
            };
            bytes = bytes.saturating_add(codec::encoded_size(&event));
            events.push(event);
        }
        (!events.is_empty()).then_some(EventPage::Events(events))
    }
}
