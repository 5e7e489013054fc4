//! The replicated part of a program's service. It is a deterministic function of the log, and runs no program (R40).

mod admission;
mod caller;
mod keys;
mod migration;
mod outcome;
mod queue;
mod recent;
mod request;
mod round;
mod settle;
mod sizing;
mod snapshot;
mod state;
mod step;
mod timers;

pub(crate) use caller::Caller;
pub(crate) use outcome::Outcome;
pub(crate) use recent::{Recent, SMALL_OUTCOME_BYTES};
pub(crate) use round::Round;
pub(crate) use sizing::CallTime;
pub(crate) use state::FORMAT;
pub(crate) use step::{Kind, SentCall};

use crate::format_1;
use crate::lines::Call;
use pbft_chunkmap::{ChunkStore, Error as StorageError};
use pbft_message::round::{Report, ReportBody};
use pbft_message::{ClientId, Configuration, DEFAULT_QUOTA_BYTES, ReplicaId, SequenceNumber, Timestamp};
use pbft_protocol::service::{Clock, ClockReading, ClockReports, Context, Finished, OnDisk, Quota, Usage};
use pbft_services::kv::KeyValueStore;
use queue::Share;
use request::QueuedRequest;
use state::{Migration, State};
use std::collections::BTreeSet;
use std::sync::Arc;
use step::{QueuedCall, Source};

/// The refusal of the waiting calls of a client that has lost its access.
const CANCELLED: &str = "the call was cancelled";

/// Queues calls, opens rounds, and applies the outcomes that the log confirms.
pub(crate) struct Executor {
    state: State,
    pub store: KeyValueStore,
    /// The state in format 1, while its entries are being copied.
    old: Option<format_1::State>,
    pub configuration: Arc<Configuration>,
    quota: u64,
    pub recent: Recent,
    batch: Batch,
    finished: FinishedRequests,
    /// Whether the store's chunks have got other indices since they were last listed.
    has_moved_chunks: bool,
    extra_replay_bytes: u64,
    /// A failure to read the state in format 1.
    failure: Option<StorageError>,
}

impl Executor {
    /// Starts with an empty store.
    pub fn new(mut store: KeyValueStore, configuration: Arc<Configuration>) -> Self {
        let missing_page = configuration.genesis().service.first_state;
        store.set_loading(missing_page.is_some());
        Self {
            state: State { missing_page, version: configuration.service_version(), ..State::default() },
            store,
            old: None,
            configuration,
            quota: DEFAULT_QUOTA_BYTES,
            recent: Recent::default(),
            batch: Batch::default(),
            finished: FinishedRequests::default(),
            has_moved_chunks: false,
            extra_replay_bytes: 0,
            failure: None,
        }
    }

    /// Begins to take over a state of format 1, in the batch of `context`.
    pub fn begin_migration(&mut self, old: format_1::State, context: &Context) {
        self.batch = Batch { sequence: context.sequence, time: context.time };
        self.state.used_bytes = old.used_bytes();
        self.state.migration = Some(Migration::Copying(String::new()));
        self.old = Some(old);
        self.has_moved_chunks = true;
    }

    /// Whether the store still lacks entries of format 1.
    pub const fn is_copying(&self) -> bool {
        self.old.is_some()
    }

    pub fn configure(&mut self, configuration: &Arc<Configuration>) {
        self.configuration = configuration.clone();
        // The reports so far are of other members, and perhaps of another version.
        self.state.open.take_if(|round| round.epoch != configuration.epoch());
    }

    pub const fn call_time(&self) -> CallTime {
        self.state.call_time
    }

    pub const fn set_call_time(&mut self, time: CallTime) {
        self.state.call_time = time;
    }

    pub const fn open_round(&self) -> Option<&Round> {
        self.state.open.as_ref()
    }

    pub const fn reopenings(&self) -> u32 {
        self.state.reopenings
    }

    /// The calls of the open round.
    pub fn calls_of(&self, round: &Round) -> Vec<Call> {
        let requests = round.shares.iter().zip(self.state.queue.requests_of(&round.shares));
        Call::list(requests.flat_map(|(share, (request, calls))| {
            request.next_calls().take(calls).map(|call| {
                let account = self.account_name(share.caller).map(str::to_owned);
                let timer = call.timer().map(str::to_owned);
                (request.client(), Call { account, user: call.user.clone(), timer, ..Call::of(&call.operation) })
            })
        }))
    }

    pub fn caller_of(&self, client: ClientId) -> Caller {
        self.store.account_of(client).map_or(Caller::Client(client), Caller::Account)
    }

    pub fn account_name(&self, caller: Caller) -> Option<&str> {
        if let Caller::Account(account) = caller { Some(self.store.account_name(account)) } else { None }
    }

    /// Whether a request has no results in the client table yet. Those of a finished one get there at the end of the batch.
    pub fn is_queued(&self, client: ClientId, timestamp: Timestamp) -> bool {
        self.state.queue.contains(client, timestamp) || self.finished.contains(client, timestamp)
    }

    pub fn handle_report(&mut self, replica: ReplicaId, report: Report) {
        let members = self.configuration.amended();
        let Some(round) = self.state.open.as_mut().filter(|round| round.number == report.round) else {
            if let ReportBody::Ran { outcome, .. } = report.body {
                self.recent.add_outcome(report.round, replica, outcome);
            }
            return;
        };
        round.count(replica, report.body, members);
        if let Some(decision) = round.decide(members, self.state.call_time.slow())
            && let Some(round) = self.state.open.take()
        {
            self.settle(&round, decision);
        }
    }

    /// A round with timers ends too, because a successor must not count the reports of the old replicas.
    pub fn cancel(&mut self, is_selected: &dyn Fn(ClientId) -> bool) {
        let queue = &self.state.queue;
        self.state
            .open
            .take_if(|round| queue.requests_of(&round.shares).any(|(request, _)| request.client().is_none_or(is_selected)));
        for mut request in self.state.queue.remove(is_selected) {
            request.refuse_rest(CANCELLED);
            self.finished.push(request);
        }
    }

    pub fn end_batch(&mut self, sequence: SequenceNumber, agreed_time: u64) -> Vec<Finished> {
        self.migrate(sequence);
        if self.may_open() {
            self.open_next(agreed_time);
        }
        self.finished.take()
    }

    const fn may_open(&self) -> bool {
        self.state.open.is_none() && !self.is_copying() && self.state.missing_page.is_none()
    }

    /// The version of the service whose switch was the last to run.
    pub const fn state_version(&self) -> u32 {
        self.state.version
    }

    pub fn is_upgrade_due(&self) -> bool {
        self.state.version < self.configuration.service_version()
    }

    /// Chooses the calls of the next round. The call of a switch comes before all others of its version.
    fn select(&mut self) -> Option<(Kind, Vec<Share>)> {
        self.state.queue.forget_idle();
        if self.is_upgrade_due() {
            let source = Source::Upgrade(upgrade_timer(self.state.version));
            self.state.queue.remove_timers();
            self.state.queue.push(Caller::Timers, QueuedRequest::of_cluster(vec![QueuedCall::of_cluster(source, String::new())]));
            return Some((Kind::Execute, vec![Share { caller: Caller::Timers, calls: 1 }]));
        }
        let State { queue, timers, sizing, call_time, .. } = &mut self.state;
        if !queue.has_timers() {
            // Clients get the other half of a round.
            let shared = if queue.others_wait(Caller::Timers) { sizing.max_calls.div_ceil(2) } else { sizing.max_calls };
            let max_calls = queue.own_sizing(Caller::Timers).map_or(shared, |own| own.max_calls);
            let calls = timers.due(&self.store, queue.clock(), max_calls);
            if !calls.is_empty() {
                queue.push(Caller::Timers, QueuedRequest::of_cluster(calls));
            }
        }
        queue.select(sizing.max_calls, call_time.0)
    }

    fn open_next(&mut self, agreed_time: u64) {
        let Some((kind, shares)) = self.select() else { return };
        let is_upgrade = self.is_upgrade_due();
        let state = &mut self.state;
        state.last_round = state.last_round.saturating_add(1);
        // A faulty primary can hold the agreed time back, but not the certified clock.
        state.time = state.time.max(agreed_time).max(state.queue.clock());
        state.open = Some(Round {
            number: state.last_round,
            epoch: self.configuration.epoch(),
            time: state.time,
            kind,
            limit_micros: state.call_time.limit(shares.iter().map(|share| share.calls).sum()),
            shares,
            accounts: self.store.account_names(),
            is_upgrade,
            tally: round::Tally::default(),
        });
    }

    pub fn set_quota(&mut self, bytes: u64) {
        self.quota = bytes;
        self.store.set_quota(bytes);
    }

    pub fn usage(&self) -> Option<Usage> {
        Some(Usage { bytes: self.state.used_bytes, ..self.store.usage()? })
    }

    pub fn extra_replay_bytes(&self) -> u64 {
        self.extra_replay_bytes.saturating_add(self.store.extra_replay_bytes())
    }

    pub fn attach_storage(&mut self, chunks: Arc<dyn ChunkStore>) {
        if let Some(old) = &mut self.old {
            old.attach_storage(chunks.clone());
        }
        self.store.attach_storage(chunks);
    }

    pub fn storage_failure(&self) -> Option<StorageError> {
        self.failure.clone().or_else(|| self.store.storage_failure())
    }
}

/// The name of the timer as which a program sees a switch. It has the earlier version, because a switch can skip some.
pub(crate) fn upgrade_timer(earlier_version: u32) -> String {
    format!("upgrade/from/{earlier_version}")
}

impl Clock for Executor {
    fn next_deadline(&self) -> Option<u64> {
        let of_migration = self.state.migration.as_ref().map(|_| 0);
        let of_queue = self.state.queue.next_deadline(self.state.call_time.0, self.state.open.is_some());
        // The reports of an open round advance the clock anyway.
        let of_upgrade = (self.may_open() && self.is_upgrade_due()).then_some(0);
        let of_timers = self.state.timers.next_time().filter(|_| self.may_open() && !self.state.queue.has_timers());
        [of_migration, of_queue, of_upgrade, of_timers, self.store.next_deadline()].into_iter().flatten().min()
    }

    fn advance_clock(&mut self, clock: u64, time: u64) {
        self.state.queue.set_clock(clock, self.state.call_time.0);
        self.store.advance_clock(clock, time);
    }

    fn clock_reports(&self) -> ClockReports {
        self.store.clock_reports()
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        if let ClockReading::Proposal { sequence, agreed, .. } = reading {
            self.batch = Batch { sequence, time: agreed };
        }
        self.store.observe_clock(reading);
    }
}

/// The running batch.
#[derive(Clone, Copy, Debug, Default)]
struct Batch {
    sequence: SequenceNumber,
    time: u64,
}

impl Batch {
    const fn context(self, client: ClientId, max_result_bytes: usize) -> Context {
        Context { client, time: self.time, sequence: self.sequence, max_result_bytes }
    }
}

/// The requests that have got their results in the running batch.
#[derive(Debug, Default)]
struct FinishedRequests {
    requests: Vec<Finished>,
    ids: BTreeSet<(ClientId, Timestamp)>,
}

impl FinishedRequests {
    fn push(&mut self, request: QueuedRequest) {
        let Some(request) = request.finish() else { return };
        self.ids.insert((request.client, request.timestamp));
        self.requests.push(request);
    }

    fn contains(&self, client: ClientId, timestamp: Timestamp) -> bool {
        self.ids.contains(&(client, timestamp))
    }

    fn take(&mut self) -> Vec<Finished> {
        std::mem::take(self).requests
    }
}
