//! The state of the clients that act as gateways.

use super::commands::SentCommand;
use super::contender::Contender;
use super::watch::{FIRST_CHANGE, Watch};
use crate::checks::store::LockHistory;
use crate::plan::Activities;
use pbft_message::{Blob, Epoch, ReplicaId};
use pbft_protocol::session::{FetchPlan, FetchSources, FetchTally};
use pbft_services::kv::{FetchQuestion, Interval, LeaseId, PageAssembler, Selection, WatchTally};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// All gateways of a run. Each is the client with its index.
pub struct Gateways {
    pub(super) gateways: Vec<Gateway>,
    /// The time from which they start no more work.
    pub until: Duration,
    pub(super) locks: BTreeMap<&'static str, LockHistory>,
    pub(super) last_lease: LeaseId,
    pub(super) last_query: u64,
}

pub(super) struct Gateway {
    pub(super) in_flight: Vec<SentCommand>,
    /// The newest revision in any result.
    pub(super) revision: u64,
    /// The watch that follows all events and wakes the contenders.
    pub(super) feed: Watch,
    /// A watch that often pauses and jumps to other revisions, past and future.
    pub(super) wanderer: Watch,
    /// The keys whose deletion the feed has delivered.
    pub(super) deleted: BTreeSet<Blob>,
    pub(super) contenders: Vec<Contender>,
    pub(super) selective: SelectiveWatch,
    pub(super) lister: Lister,
}

impl Gateways {
    pub fn new(activities: &Activities) -> Self {
        let gateway = |id| Gateway {
            lister: Lister::new(id),
            selective: SelectiveWatch::new(Selection::of([(Interval::prefix("data/"), true)]), FIRST_CHANGE, Duration::ZERO),
            in_flight: Vec::new(),
            revision: 0,
            feed: Watch::new(FIRST_CHANGE, Duration::ZERO),
            wanderer: Watch::new(FIRST_CHANGE, Duration::ZERO),
            deleted: BTreeSet::new(),
            contenders: Vec::new(),
        };
        let (gateways, until) = ((0..activities.gateways).map(gateway).collect(), activities.gateway_time);
        Self { gateways, until, locks: BTreeMap::new(), last_lease: 0, last_query: 0 }
    }

    /// Whether any gateway still starts work.
    pub fn are_active(&self, now: Duration) -> bool {
        !self.gateways.is_empty() && now < self.until
    }

    /// The revision that a watch waits for although the store has reached it.
    pub fn lagging_watch(&self, revision: u64) -> Option<u64> {
        self.gateways
            .iter()
            .flat_map(|gateway| [gateway.feed.next, gateway.wanderer.next, gateway.selective.position()])
            .find(|next| *next <= revision)
    }

    pub fn are_fetching(&self) -> bool {
        self.gateways.iter().any(|gateway| gateway.lister.is_waiting())
    }

    /// Ends the watches.
    pub fn stop(&mut self) {
        self.gateways.clear();
    }
}

pub struct SelectiveWatch {
    pub(super) selection: Selection,
    pub(super) assembler: PageAssembler,
    pub(super) poll_at: Duration,
    pub(super) poll: Option<Poll>,
}

pub(super) struct Poll {
    pub(super) id: u64,
    pub(super) epoch: Epoch,
    pub(super) answered: BTreeSet<ReplicaId>,
    pub(super) tally: WatchTally,
}

impl SelectiveWatch {
    pub fn new(selection: Selection, start: u64, poll_at: Duration) -> Self {
        Self { selection, assembler: PageAssembler::new(start), poll_at, poll: None }
    }

    /// The first revision that it has not passed.
    pub const fn position(&self) -> u64 {
        self.assembler.cursor().revision
    }
}

pub struct Lister {
    pub(super) sources: FetchSources,
    pub(super) open: Option<OpenFetch>,
}

pub(super) struct OpenFetch {
    pub(super) query: u64,
    pub(super) epoch: Epoch,
    pub(super) question: FetchQuestion,
    pub(super) plan: FetchPlan,
    pub(super) tally: FetchTally,
    pub(super) began: Duration,
    /// The time at which all replicas are asked.
    pub(super) due: Duration,
}

impl Lister {
    pub fn new(id: u32) -> Self {
        Self { sources: FetchSources::new(ReplicaId(id)), open: None }
    }

    pub const fn is_waiting(&self) -> bool {
        self.open.is_some()
    }
}
