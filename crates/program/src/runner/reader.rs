//! Runs unordered reads in a second copy of the program, so that they never delay a call. Callers take turns.

use super::instance::Instance;
use super::read_results::{ReadKey, ReadResults};
use crate::limits::{encode_result, passed_limit};
use crate::lines::{Call, Calls, MAX_CALLS, MAX_TEXT_BYTES};
use crate::rounds::{Caller, Executor, SentCall};
use crate::worker::{Job, Launcher, Run};
use pbft_message::call::{RESULT_TOO_LARGE, refusal};
use pbft_message::{ClientId, ProgramObstacle};
use pbft_protocol::service::{LaterResult, Wake};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The most bytes of waiting reads, of one caller and in all. Further ones are declined.
const MAX_CALLER_BYTES: usize = 8 << 20;
const MAX_BYTES: usize = 32 << 20;
/// After a slow read that others have waited for, its caller pauses for this many times as long.
const PAUSE_FACTOR: u32 = 4;
/// A read may begin at a revision for this long after it was replaced. The program decides what a client may learn, and an older state
/// would still give a client the access that it has lost.
const PINNING_TIME: Duration = Duration::from_secs(10);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

struct Read {
    key: ReadKey,
    caller: Caller,
    /// Whether a fetch has asked for it. A fetch keeps no reference to the result, and asks again instead.
    is_fetched: bool,
    /// The most reads that may run with it. It falls with each failure, until the read at fault is alone.
    max_reads: usize,
}

#[derive(Default)]
struct CallerReads {
    reads: VecDeque<Read>,
    bytes: usize,
    paused_until: Duration,
}

pub(crate) struct Reader {
    launcher: Arc<dyn Launcher>,
    wake: Wake,
    /// It starts with the first read.
    instance: Option<Instance<Vec<Read>>>,
    waiting: BTreeMap<Caller, CallerReads>,
    waiting_bytes: usize,
    last_caller: Option<Caller>,
    results: ReadResults,
    /// The version of the service and the revision of the policy that the results are of.
    version: u32,
    policy_revision: u64,
    is_job_outdated: bool,
    /// The revision that the program has cached.
    cached_revision: Option<u64>,
    /// Samples of the store's revision, each with its time. The first is the oldest at which a read may begin.
    revisions: VecDeque<(Duration, u64)>,
    due: Option<Duration>,
    has_results: bool,
}

impl Reader {
    pub(super) fn new(launcher: Arc<dyn Launcher>, wake: Wake) -> Self {
        Self {
            launcher,
            wake,
            instance: None,
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            last_caller: None,
            results: ReadResults::default(),
            version: 0,
            policy_revision: 0,
            is_job_outdated: false,
            cached_revision: None,
            revisions: VecDeque::new(),
            due: None,
            has_results: false,
        }
    }

    /// The place for the result of a read at a revision that the store has reached. It begins the read if it is new.
    pub fn read(
        &mut self,
        executor: &Executor,
        client: ClientId,
        revision: u64,
        call: &SentCall<'_>,
        is_fetched: bool,
    ) -> LaterResult {
        self.follow_version(executor);
        let key = match executor.admit(client, call) {
            Ok(user) => ReadKey { revision, operation: call.contents.operation.into(), client, user },
            Err(result) => return Arc::new(Some(result.into()).into()),
        };
        // The old version no longer counts, and the new one cannot read the state yet.
        if executor.is_upgrade_due() {
            return Arc::new(None.into());
        }
        if let Some(result) = self.results.get(&key) {
            return result.clone();
        }
        let caller = executor.caller_of(client);
        let own_bytes = self.waiting.get(&caller).map_or(0, |own| own.bytes);
        let is_full = own_bytes >= MAX_CALLER_BYTES || self.waiting_bytes >= MAX_BYTES;
        let is_outdated = revision < self.revisions.front().map_or(executor.store.revision(), |(_, oldest)| *oldest);
        if is_full || is_outdated || !self.can_read(executor, revision) {
            return Arc::new(None.into());
        }
        self.due = Some(Duration::ZERO);
        let result = self.results.begin(key.clone());
        self.add(Read { key, caller, is_fetched, max_reads: MAX_CALLS }, VecDeque::push_back);
        result
    }

    /// Returns whether reads have ended.
    pub(super) fn poll(&mut self, now: Duration, executor: &Executor) -> bool {
        self.due = None;
        self.results.shrink(now);
        self.follow_version(executor);
        if let Some((reads, run)) = self.instance.as_mut().and_then(|instance| instance.poll(now, Some(executor))) {
            self.finish(reads, run, executor, now);
        }
        self.sample_revision(now, executor.store.revision());
        self.waiting.retain(|_, own| !own.reads.is_empty() || own.paused_until > now);
        if self.waiting_bytes > 0 {
            self.begin_next(executor, now);
        }
        std::mem::take(&mut self.has_results)
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        self.due.into_iter().chain(self.instance.as_ref().and_then(Instance::poll_timeout)).min()
    }

    fn sample_revision(&mut self, now: Duration, revision: u64) {
        if self.revisions.back().is_none_or(|(time, _)| now.saturating_sub(*time) >= SAMPLE_INTERVAL) {
            self.revisions.push_back((now, revision));
        }
        while self.revisions.pop_front_if(|(time, _)| now.saturating_sub(*time) > PINNING_TIME).is_some() {}
    }

    /// Declines all reads, and forgets all results and earlier revisions, when the version, the accounts or the program change.
    fn follow_version(&mut self, executor: &Executor) {
        let version = executor.state_version();
        let policy_revision = executor.store.policy_revision();
        let is_replaced = self.instance.as_mut().is_some_and(|instance| std::mem::take(&mut instance.is_replaced));
        if self.version != version || self.policy_revision != policy_revision || is_replaced {
            // The job that runs has the old version.
            self.is_job_outdated = self.instance.as_ref().is_some_and(Instance::is_busy);
            self.version = version;
            self.policy_revision = policy_revision;
            self.revisions.clear();
            self.waiting.clear();
            self.waiting_bytes = 0;
            self.results.decline_all();
            self.has_results = true;
        }
    }

    fn can_read(&self, executor: &Executor, revision: u64) -> bool {
        let obstacle = self.instance.as_ref().and_then(|instance| instance.obstacle(self.version));
        matches!(obstacle, None | Some(ProgramObstacle::Starting)) && executor.store.is_readable(revision) && !executor.is_copying()
    }

    fn add(&mut self, read: Read, push: fn(&mut VecDeque<Read>, Read)) {
        let own = self.waiting.entry(read.caller).or_default();
        own.bytes = own.bytes.saturating_add(read.key.size());
        self.waiting_bytes = self.waiting_bytes.saturating_add(read.key.size());
        push(&mut own.reads, read);
    }

    fn take(&mut self, caller: Caller, accepts: impl FnOnce(&Read) -> bool) -> Option<Read> {
        let own = self.waiting.get_mut(&caller)?;
        let read = own.reads.pop_front_if(|read| accepts(read))?;
        own.bytes = own.bytes.saturating_sub(read.key.size());
        self.waiting_bytes = self.waiting_bytes.saturating_sub(read.key.size());
        Some(read)
    }

    fn decline(&mut self, read: &Read) {
        self.results.decline(&read.key);
        self.has_results = true;
    }

    fn begin_next(&mut self, executor: &Executor, now: Duration) {
        let service = &executor.configuration.amended().service.name;
        let instance = self.instance.get_or_insert_with(|| Instance::new(self.launcher.start_worker(service, self.wake.clone())));
        if instance.is_busy() || instance.obstacle(self.version) == Some(ProgramObstacle::Starting) {
            return;
        }
        let reads = self.select(executor, now);
        let Some(revision) = reads.first().map(|first| first.key.revision) else {
            self.due = self.waiting.values().filter(|own| !own.reads.is_empty()).map(|own| own.paused_until).min();
            return;
        };
        let call = |Read { key, caller, .. }: &Read| {
            let account = executor.account_name(*caller).map(str::to_owned);
            (Some(key.client), Call { account, user: key.user.clone(), ..Call::of(&key.operation) })
        };
        let calls = Calls {
            version: self.version,
            time: None,
            forget: self.cached_revision.replace(revision) != Some(revision),
            separate_writes: false,
            accounts: Some(executor.store.account_names()),
            calls: Call::list(reads.iter().map(call)),
        };
        let job = Job { calls: Arc::new(calls), limit: Duration::from_micros(executor.call_time().limit(reads.len())) };
        if let Some(instance) = &mut self.instance {
            instance.begin(now, job, revision, reads);
        }
    }

    /// Takes the next caller's first read, and further reads of the same revision from each caller in turn.
    fn select(&mut self, executor: &Executor, now: Duration) -> Vec<Read> {
        let mut callers = Vec::from_iter(self.waiting.iter().filter(|(_, own)| own.paused_until <= now).map(|(caller, _)| *caller));
        let served = callers.partition_point(|caller| Some(*caller) <= self.last_caller);
        callers.rotate_left(served);
        let mut turns = VecDeque::from(callers);
        let mut reads: Vec<Read> = Vec::new();
        let mut bytes = 0_usize;
        while let Some(caller) = turns.pop_front() {
            let joins = |read: &Read| {
                reads.first().is_none_or(|first| {
                    let fits = reads.len() < first.max_reads && bytes.saturating_add(read.key.size()) <= MAX_TEXT_BYTES;
                    fits && read.key.revision == first.key.revision && read.max_reads >= first.max_reads
                })
            };
            let Some(read) = self.take(caller, joins) else { continue };
            // A fetch that has joined an unwanted read will begin it anew.
            let is_unwanted = !read.is_fetched && self.results.is_unwanted(&read.key);
            if is_unwanted || !self.can_read(executor, read.key.revision) {
                self.decline(&read);
            } else {
                bytes = bytes.saturating_add(read.key.size());
                reads.push(read);
            }
            turns.push_back(caller);
        }
        self.last_caller = reads.first().map(|first| first.caller).or(self.last_caller);
        reads
    }

    fn finish(&mut self, reads: Vec<Read>, run: Option<Run>, executor: &Executor, now: Duration) {
        if std::mem::take(&mut self.is_job_outdated) {
            return;
        }
        let Some(run) = run else {
            return reads.iter().for_each(|read| self.decline(read));
        };
        self.pause_if_slow(&reads, run.time, executor, now);
        let limits = &executor.configuration.amended().service;
        let done = run.result.map_err(|(failure, _)| failure.refusal());
        let results = match done.and_then(|done| passed_limit(&done, limits).map_or(Ok(done), Err)) {
            Ok(done) => Vec::from_iter(done.results.iter().map(|result| encode_result(result.as_ref()))),
            Err(reason) if let [read] = &reads[..] => {
                tracing::warn!(event = "read_refused", "refused a read of client {}: {reason}", read.key.client);
                vec![refusal(reason)]
            }
            Err(_) => {
                let max_reads = reads.len() / 2;
                return reads.into_iter().rev().for_each(|read| self.add(Read { max_reads, ..read }, VecDeque::push_front));
            }
        };
        for (read, result) in reads.into_iter().zip(results) {
            let result = if result.len() > limits.max_result_bytes { refusal(RESULT_TOO_LARGE) } else { result };
            self.results.finish(read.key, result, now);
        }
        self.has_results = true;
    }

    fn pause_if_slow(&mut self, reads: &[Read], time: Duration, executor: &Executor, now: Duration) {
        let Some(caller) = reads.first().map(|first| first.caller) else { return };
        let is_slow = time > Duration::from_micros(executor.call_time().slow());
        let others_wait = || self.waiting.iter().any(|(other, own)| *other != caller && !own.reads.is_empty());
        if is_slow && reads.iter().all(|read| read.caller == caller) && others_wait() {
            self.waiting.entry(caller).or_default().paused_until = now.saturating_add(time.saturating_mul(PAUSE_FACTOR));
        }
    }
}
