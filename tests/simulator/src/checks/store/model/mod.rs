//! The history, leases, rights and quota of the store, around the reference model of its keys.
//!
//! It keeps a full copy of the keys for every revision and never discards one. It has no clock: the oracle tells it when a lease
//! has expired.

pub mod access;
mod floors;
mod joint;
mod permissions;
mod register;
mod registered;
mod zone;

pub use registered::Registered;

use access::{Access, Sender, key_bit};
use pbft_crypto::Digest;
use pbft_message::{Blob, ClientId, ServiceParameters, ServiceSettings};
use pbft_services::kv::{
    self, ActionResult, Author, Command, Denial, Entry, Event, Floor, KeyRange, KvError, KvResult, LeaseId, LeaseInfo, Operation,
    Range, Response, ResponseBody, StoreError, Surroundings, Transaction,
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

/// One revision.
#[derive(Default)]
struct Version {
    keys: kv::Model,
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
        self.versions.get(revision as usize).map_or(&[], |version| version.keys.events())
    }

    /// The entries of a range at a revision, compacted or not.
    pub fn entries(&self, range: &KeyRange, revision: u64) -> Vec<Entry> {
        self.versions[revision as usize].keys.select(range)
    }

    /// Runs a command. A lease's remaining time is reported as 0, and leases are listed by id.
    pub fn apply(&mut self, command: &Command) -> Result<Response, StoreError> {
        let mut draft = self.draft();
        let account = self.sender.as_ref().map_or(0, |sender| sender.account);
        let body = match *command {
            Command::Action(_) | Command::Transaction(_) => {
                let has_lease = &|id| self.leases.contains_key(&id);
                let earlier = &|range: &Range| self.read_earlier(range);
                draft.keys.apply(command, Surroundings { has_lease, earlier })?.body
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
                draft.keys.delete(unguarded);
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

    /// Runs an operation. The refusal by the quota has no text.
    pub fn apply_operation(&mut self, operation: &Operation) -> KvResult {
        let mut draft = self.draft();
        let result = draft.keys.apply_operation(operation, &ServiceParameters::default());
        match self.check_draft(&draft) {
            Ok(()) => {
                self.push(draft);
                result
            }
            Err(StoreError::NoSpace { quota }) => KvResult::Error(KvError::TooLarge { limit: String::new(), maximum: quota }),
            Err(error @ StoreError::Denied(_)) => {
                KvResult::Error(KvError::TooLarge { limit: format!("{error}. The number of such requests"), maximum: 0 })
            }
            Err(error) => unreachable!("only a guard or a quota refuses a commit, not {error}"),
        }
    }

    fn check_draft(&self, draft: &Version) -> Result<(), StoreError> {
        let is_taken = |event: &Event| event.previous.is_some() || key_bit(&event.key) & self.jointly_deleted != 0;
        let needs_approval = |event: &Event| is_taken(event) && key_bit(&event.key) & self.access.append_only != 0;
        if self.approvals.is_none() && draft.keys.events().iter().any(needs_approval) {
            return Err(Denial::Guarded.into());
        }
        self.check_account(draft, 0)?;
        self.check_quota(self.usage(draft.keys.entries()) + self.register_growth(draft))
    }

    fn push(&mut self, draft: Version) {
        if !draft.keys.events().is_empty() {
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
        self.versions[self.revision() as usize].keys.entries()
    }

    /// The start of the next revision.
    fn draft(&self) -> Version {
        let mut keys = self.versions[self.revision() as usize].keys.clone();
        keys.begin();
        Version {
            keys,
            author: self.sender.as_ref().map(|sender| sender.author.clone()),
            time: (self.version() >= 4).then_some(self.time),
        }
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

    fn read_earlier(&self, range: &Range) -> Result<Vec<Entry>, StoreError> {
        self.check_revision(range.revision, self.floor_of(&range.keys).compacted)?;
        Ok(self.entries(&range.keys, range.revision))
    }
}
