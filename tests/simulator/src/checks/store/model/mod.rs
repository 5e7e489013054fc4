//! A reference model of the store, for the commands and operations that simulated clients send.
//!
//! It shares only the types with the store. It keeps a full copy of the keys for every revision and never discards one. It has no
//! clock: the oracle tells it when a lease has expired.

pub mod access;
mod floors;
mod joint;
mod operations;
mod permissions;
mod register;
mod registered;
mod zone;

pub use registered::Registered;

use access::{Access, Sender, key_bit};
use pbft_crypto::Digest;
use pbft_message::{Blob, ClientId, ServiceSettings};
use pbft_services::kv::{
    Action, ActionResult, Author, Command, Condition, Denial, Entry, Event, Floor, KeyRange, LeaseId, LeaseInfo, Operand, Put,
    Range, RangeEnd, RangeResult, Relation, Response, ResponseBody, Sort, SortField, StoreError, Transaction,
};
use registered::Approvals;
use std::collections::BTreeMap;
use std::rc::Rc;
use zone::Zone;

/// The bytes that the quota counts for a lease, and for an entry in addition to its value and twice its key.
const OVERHEAD_BYTES: u64 = 128;
/// A shorter time to live is raised to this many seconds.
const MIN_TTL: u64 = 2;

type Keys = BTreeMap<Blob, Entry>;

/// The events of one revision, and the keys after them.
#[derive(Default)]
struct Version {
    keys: Keys,
    events: Vec<Event>,
    author: Option<Author>,
    time: Option<u64>,
}

struct Lease {
    ttl: u64,
    account: usize,
}

#[derive(Clone)]
pub struct Proposal {
    pub proposer: Sender,
    pub digest: Digest,
    transaction: Vec<Transaction>,
    approvals: BTreeMap<usize, ClientId>,
    /// The account of each withdrawal that a later approval must name.
    withdrawals: Vec<usize>,
}

pub struct Model {
    /// Indexed by revision. A new store is at revision 1.
    versions: Vec<Version>,
    leases: BTreeMap<LeaseId, Lease>,
    pub proposals: BTreeMap<LeaseId, Proposal>,
    pub access: Rc<Access>,
    /// The sender of the command that is being applied. The expiry of a lease has none.
    pub sender: Option<Sender>,
    /// The agreed time of the changes that are being made.
    pub time: u64,
    /// Set while the command that is being applied is an approved joint write.
    approvals: Option<Approvals>,
    register: Vec<Registered>,
    /// The keys that a joint write has deleted from an append-only range, from version 5 on.
    jointly_deleted: u32,
    zones: Vec<Zone>,
    settings: ServiceSettings,
}

impl Model {
    pub fn new() -> Self {
        let versions = vec![Version::default(), Version::default()];
        Self {
            versions,
            leases: BTreeMap::new(),
            proposals: BTreeMap::new(),
            access: Rc::new(Access::new()),
            sender: None,
            time: 0,
            approvals: None,
            register: Vec::new(),
            jointly_deleted: 0,
            zones: vec![Zone::of_all_keys()],
            settings: ServiceSettings::default(),
        }
    }

    /// Sets the version and the quota. The history starts at the switch from version 1.
    pub fn configure(&mut self, settings: ServiceSettings) {
        if self.settings.version == 1 && settings.version > 1 && self.revision() > 1 {
            self.raise_floors(Floor::after(self.revision()));
        }
        self.settings = settings;
    }

    pub const fn version(&self) -> u32 {
        self.settings.version
    }

    pub const fn revision(&self) -> u64 {
        self.versions.len() as u64 - 1
    }

    /// The events of a revision. A future one has none.
    pub fn events(&self, revision: u64) -> &[Event] {
        self.versions.get(revision as usize).map_or(&[], |version| &version.events)
    }

    /// The entries of a range at a revision, compacted or not.
    pub fn entries(&self, range: &KeyRange, revision: u64) -> Vec<Entry> {
        select(&self.versions[revision as usize].keys, range)
    }

    /// Runs a command. A lease's remaining time is reported as 0, and leases are listed by id.
    pub fn apply(&mut self, command: &Command) -> Result<Response, StoreError> {
        let (mut draft, mut results) = (self.draft(), Vec::new());
        let account = self.sender.as_ref().map_or(0, |sender| sender.account);
        let body = match *command {
            Command::Action(ref action) => ResponseBody::Actions(vec![self.act(&mut draft, action)?]),
            Command::Transaction(ref all) => {
                self.transact(&mut draft, all, 0, &mut results)?;
                ResponseBody::Actions(results)
            }
            Command::Compact { revision } => {
                let oldest = self.lowest_floor().compacted;
                self.check_revision(revision, oldest)?;
                if revision == oldest {
                    return Err(StoreError::Compacted { oldest });
                }
                self.raise_floors(Floor::at(revision));
                ResponseBody::Done
            }
            Command::Grant { id, .. } if self.leases.contains_key(&id) || !self.attached(id).is_empty() => {
                return Err(StoreError::LeaseExists);
            }
            Command::Grant { id, ttl, .. } => {
                self.check_account(&draft, 1)?;
                self.check_quota(self.usage(self.current()) + OVERHEAD_BYTES)?;
                self.leases.insert(id, Lease { ttl: ttl.max(MIN_TTL), account });
                self.describe(id, false)?
            }
            Command::Renew { id, .. } => self.describe(id, false)?,
            Command::TimeToLive { id, keys } => self.describe(id, keys)?,
            Command::Revoke { id } if self.withdraws_approval(account, id) => {
                self.withdraw_approval(account, id);
                ResponseBody::Done
            }
            Command::Revoke { id } => {
                self.leases.remove(&id).ok_or(StoreError::LeaseNotFound)?;
                self.proposals.remove(&id);
                let unguarded = self.attached(id).into_iter().filter(|key| key_bit(key) & self.access.guarded() == 0);
                unguarded.for_each(|key| self.write(&mut draft, key, None));
                ResponseBody::Done
            }
            Command::Import(_) => return Err(StoreError::NotEmpty),
            Command::JointWrites => ResponseBody::JointWrites(self.visible_proposals()),
            Command::Leases | Command::LeasesByExpiry => ResponseBody::Leases(self.leases_of(account).collect()),
            Command::History { ref key, .. } => ResponseBody::History(self.history(key)),
            Command::TimedHistory { ref key, .. } => ResponseBody::TimedHistory(self.timed_history(key)),
            _ => unreachable!("no gateway sends {command:?}"),
        };
        let succeeded =
            matches!(&body, ResponseBody::Actions(all) if matches!(all[0], ActionResult::Transaction { succeeded: true, .. }));
        self.check_draft(&draft)?;
        self.register_draft(&draft, succeeded);
        self.push(draft);
        Ok(Response { revision: self.revision(), body })
    }

    /// Makes a draft with events the next revision, if the guards and the quota allow it.
    fn commit(&mut self, draft: Version) -> Result<(), StoreError> {
        self.check_draft(&draft)?;
        self.push(draft);
        Ok(())
    }

    fn check_draft(&self, draft: &Version) -> Result<(), StoreError> {
        let is_taken = |event: &Event| event.previous.is_some() || key_bit(&event.key) & self.jointly_deleted != 0;
        let needs_approval = |event: &Event| is_taken(event) && key_bit(&event.key) & self.access.append_only != 0;
        if self.approvals.is_none() && draft.events.iter().any(needs_approval) {
            return Err(Denial::Guarded.into());
        }
        self.check_account(draft, 0)?;
        self.check_quota(self.usage(&draft.keys) + self.register_growth(draft))
    }

    fn push(&mut self, mut draft: Version) {
        if let Some(last) = draft.events.last_mut() {
            last.ends_revision = true;
            self.versions.push(draft);
        }
    }

    fn usage(&self, keys: &Keys) -> u64 {
        let bytes: usize = keys.values().map(|entry| entry.key.len() * 2 + entry.value.len()).sum();
        bytes as u64 + (keys.len() + self.leases.len()) as u64 * OVERHEAD_BYTES + self.register_bytes()
    }

    /// Refuses growth to a usage above the quota.
    fn check_quota(&self, usage: u64) -> Result<(), StoreError> {
        let ServiceSettings { version, quota_bytes } = self.settings;
        let fits = version == 1 || usage <= quota_bytes || usage <= self.usage(self.current());
        if fits { Ok(()) } else { Err(StoreError::NoSpace { quota: quota_bytes }) }
    }

    fn current(&self) -> &Keys {
        &self.versions[self.revision() as usize].keys
    }

    /// The start of the next revision.
    fn draft(&self) -> Version {
        Version {
            keys: self.current().clone(),
            events: Vec::new(),
            author: self.sender.as_ref().map(|sender| sender.author.clone()),
            time: (self.version() >= 4).then_some(self.time),
        }
    }

    fn revision_with(&self, draft: &Version) -> u64 {
        self.revision() + u64::from(!draft.events.is_empty())
    }

    fn check_revision(&self, revision: u64, oldest: u64) -> Result<(), StoreError> {
        if revision > self.revision() {
            return Err(StoreError::FutureRevision { current: self.revision() });
        }
        if revision < oldest { Err(StoreError::Compacted { oldest }) } else { Ok(()) }
    }

    fn attached(&self, id: LeaseId) -> Vec<Blob> {
        self.current().values().filter(|entry| entry.lease == id).map(|entry| entry.key.clone()).collect()
    }

    fn describe(&self, id: LeaseId, with_keys: bool) -> Result<ResponseBody, StoreError> {
        let granted_ttl = self.leases.get(&id).ok_or(StoreError::LeaseNotFound)?.ttl;
        let keys = if with_keys { self.attached(id) } else { Vec::new() };
        Ok(ResponseBody::Lease(LeaseInfo { id, granted_ttl, ttl: 0, keys }))
    }

    fn transact(
        &self,
        draft: &mut Version,
        all: &[Transaction],
        index: usize,
        results: &mut Vec<ActionResult>,
    ) -> Result<(), StoreError> {
        let Transaction { conditions, success, failure } = &all[index];
        let succeeded = conditions.iter().all(|condition| self.holds(condition));
        let actions = if succeeded { success } else { failure };
        results.push(ActionResult::Transaction { succeeded, actions: actions.len() as u32 });
        for action in actions {
            match action {
                Action::Nested(nested) => self.transact(draft, all, *nested as usize, results)?,
                _ => results.push(self.act(draft, action)?),
            }
        }
        Ok(())
    }

    fn holds(&self, Condition { keys, relation, operand }: &Condition) -> bool {
        let (field, given): (fn(&Entry) -> u64, i64) = match *operand {
            Operand::Version(given) => (|entry| entry.version, given),
            Operand::CreateRevision(given) => (|entry| entry.create_revision, given),
            Operand::ModRevision(given) => (|entry| entry.mod_revision, given),
            Operand::Lease(given) => (|entry| entry.lease, given),
            Operand::Value(_) => unreachable!("no gateway compares values"),
        };
        let related = |found: u64| is_related(*relation, &(found as i64), &given);
        let entries = select(self.current(), keys);
        if entries.is_empty() { related(0) } else { entries.iter().map(field).all(related) }
    }

    fn act(&self, draft: &mut Version, action: &Action) -> Result<ActionResult, StoreError> {
        match action {
            Action::Range(range) => self.read(draft, range).map(ActionResult::Range),
            Action::Put(put) => self.put(draft, put),
            Action::Delete { keys, previous } => {
                let entries = select(&draft.keys, keys);
                entries.iter().for_each(|entry| self.write(draft, entry.key.clone(), None));
                let (revision, deleted) = (self.revision_with(draft), entries.len() as u64);
                Ok(ActionResult::Delete { revision, deleted, previous: if *previous { entries } else { Vec::new() } })
            }
            _ => unreachable!("no gateway sends {action:?}"),
        }
    }

    fn put(&self, draft: &mut Version, put: &Put) -> Result<ActionResult, StoreError> {
        let lease = put.lease.or(draft.keys.get(&put.key).map(|old| old.lease)).ok_or(StoreError::KeyNotFound)?;
        if put.lease.is_some_and(|id| id != 0 && !self.leases.contains_key(&id)) {
            return Err(StoreError::LeaseNotFound);
        }
        let old = self.put_value(draft, &put.key, put.value.as_ref().expect("every put of a gateway has a value"), lease);
        Ok(ActionResult::Put { revision: self.revision() + 1, previous: old.filter(|_| put.previous) })
    }

    /// Writes a value, and returns the entry that it replaces.
    fn put_value(&self, draft: &mut Version, key: &Blob, value: &Blob, lease: LeaseId) -> Option<Entry> {
        let (old, revision) = (draft.keys.get(key).cloned(), self.revision() + 1);
        let (create_revision, version) = old.as_ref().map_or((revision, 1), |old| (old.create_revision, old.version + 1));
        let entry = Entry { key: key.clone(), value: value.clone(), create_revision, mod_revision: revision, version, lease };
        self.write(draft, key.clone(), Some(entry));
        old
    }

    fn write(&self, draft: &mut Version, key: Blob, entry: Option<Entry>) {
        let previous = match &entry {
            Some(entry) => draft.keys.insert(key.clone(), entry.clone()),
            None => draft.keys.remove(&key),
        };
        draft.events.push(Event { revision: self.revision() + 1, key, entry, previous, ends_revision: false });
    }

    fn read(&self, draft: &Version, range: &Range) -> Result<RangeResult, StoreError> {
        let mut entries = match range.revision {
            0 => select(&draft.keys, &range.keys),
            past => self.check_revision(past, self.floor_of(&range.keys).compacted).map(|()| self.entries(&range.keys, past))?,
        };
        let count = entries.len() as u64;
        entries.retain(|entry| (range.create_revisions.0..=range.create_revisions.1).contains(&entry.create_revision));
        if range.sort == Some(Sort { field: SortField::CreateRevision, descending: true }) {
            entries.sort_by_key(|entry| std::cmp::Reverse(entry.create_revision));
        }
        let limit = if range.limit == 0 { usize::MAX } else { range.limit as usize };
        let more = entries.len() > limit;
        entries.truncate(limit);
        Ok(RangeResult { revision: self.revision_with(draft), entries, count, more, is_partial: false })
    }
}

fn select(keys: &Keys, KeyRange { start, end }: &KeyRange) -> Vec<Entry> {
    let is_inside = |key: &Blob| match end {
        RangeEnd::Start => key == start,
        RangeEnd::Prefix => key.starts_with(start),
        RangeEnd::Before(end) => start <= key && key < end,
        RangeEnd::Last => start <= key,
    };
    keys.values().filter(|entry| is_inside(&entry.key)).cloned().collect()
}

pub(super) fn is_related<T: Ord>(relation: Relation, found: &T, given: &T) -> bool {
    match relation {
        Relation::Equal => found == given,
        Relation::NotEqual => found != given,
        Relation::Greater => found > given,
        Relation::Less => found < given,
    }
}
