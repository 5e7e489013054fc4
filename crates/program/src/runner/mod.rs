//! One replica's own part: it gives rounds and reads to copies of its program, and reports. None of this is replicated state.

mod instance;
mod own_run;
mod read_results;
mod reader;
mod reporter;

use crate::lines::{CallResult, Calls, Done, Hello};
use crate::rounds::{Executor, Kind, Round};
use crate::worker::{ErrorLines, Job, Launcher, Run};
use instance::Instance;
use own_run::OwnRun;
use pbft_message::round::{Report, ReportBody};
use pbft_message::{Claim, ProgramObstacle, ReplicaId};
use pbft_protocol::Now;
use pbft_protocol::service::{RunnerOutput, RunnerSetup};
pub(crate) use reader::Reader;
use reporter::{Place, Reporter};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// A slower replica's report can turn a round into an incident while the next one runs.
const KEPT_RUNS: usize = 2;
/// Replicas can differ in every round. Such rounds are recorded at this interval on average, and a few seconds' worth at once.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);
const RECORD_BURST: Duration = Duration::from_secs(16);

pub(crate) struct Runner {
    setup: RunnerSetup,
    launcher: Arc<dyn Launcher>,
    /// The copy that runs rounds. A job is described by its round and its calls.
    instance: Instance<(u64, Arc<Calls>)>,
    runs: VecDeque<OwnRun>,
    /// Whether the program's cache is what the last of `runs` left.
    is_cache_known: bool,
    reporter: Option<Reporter>,
    /// The rounds of incidents whose record is not written yet.
    unrecorded: VecDeque<u64>,
    next_record_at: Duration,
    /// The report of an outcome that differs from the confirmed one. It changes nothing, but makes the others record the round too.
    dissent: Option<Report>,
    /// In a cell, because a read only borrows the service.
    pub reader: RefCell<Reader>,
}

impl Runner {
    /// Starts the program.
    pub fn start(launcher: Arc<dyn Launcher>, service: &str, setup: RunnerSetup) -> Self {
        Self {
            instance: Instance::new(launcher.start_worker(service, setup.wake.clone())),
            reader: RefCell::new(Reader::new(launcher.clone(), setup.wake.clone())),
            setup,
            launcher,
            runs: VecDeque::new(),
            is_cache_known: false,
            reporter: None,
            unrecorded: VecDeque::new(),
            next_record_at: Duration::ZERO,
            dissent: None,
        }
    }

    pub const fn hello(&self) -> Option<&Hello> {
        self.instance.hello.as_ref()
    }

    pub const fn obstacle(&self, version: u32) -> Option<ProgramObstacle> {
        self.instance.obstacle(version)
    }

    /// Notes the program's start in a cluster that has not migrated.
    pub fn poll_without_rounds(&mut self, now: Now) {
        self.instance.poll(now.monotonic, None);
    }

    pub fn poll(&mut self, executor: &mut Executor, now: Now, primary: ReplicaId) -> RunnerOutput {
        if let Some(((round, calls), run)) = self.instance.poll(now.monotonic, Some(executor)) {
            self.is_cache_known = run.is_some();
            if let Some(run) = run {
                self.keep(OwnRun::new(round, calls, run, executor.configuration.amended(), now.monotonic));
            }
        }
        let has_read = self.reader.get_mut().poll(now.monotonic, executor);
        let Some(replica) = executor.configuration.replica_with(self.setup.replica) else {
            self.reporter = None;
            self.dissent = None;
            return RunnerOutput { report: None, has_read };
        };
        self.announce_incidents(executor, replica, now.monotonic);
        RunnerOutput { report: self.work_on_round(executor, now, replica, primary).or_else(|| self.dissent.take()), has_read }
    }

    pub fn poll_timeout(&self) -> Option<Duration> {
        let report = self.dissent.as_ref().map(|_| Duration::ZERO).or_else(|| self.reporter.as_ref()?.due);
        [report, self.instance.poll_timeout(), self.reader.borrow().poll_timeout()].into_iter().flatten().min()
    }

    fn keep(&mut self, run: OwnRun) {
        self.runs.push_back(run);
        if self.runs.len() > KEPT_RUNS {
            self.runs.pop_front();
        }
    }

    fn work_on_round(&mut self, executor: &Executor, now: Now, replica: ReplicaId, primary: ReplicaId) -> Option<Report> {
        let reporter = self.reporter.take();
        let round = executor.open_round()?;
        let members = executor.configuration.amended();
        let reporter = reporter.filter(|reporter| reporter.round == round.number);
        let reporter = reporter.unwrap_or_else(|| Reporter::new(round.number, self.is_late(executor, round, now), now.monotonic));
        // Among f + 1 replicas that have run the round, a correct one has accepted its time.
        let accepts_time = !reporter.is_late || round.tally.runs.len() >= members.weak_quorum();
        let is_of_round = |run: &&OwnRun| run.round == round.number;
        let has_run = self.runs.back().filter(is_of_round).is_some();
        let is_ready = !self.instance.is_busy() && self.obstacle(executor.configuration.service_version()).is_none();
        if accepts_time && !has_run && is_ready {
            self.begin(executor, round, now.monotonic);
        }
        let place = Place { replica, primary, replica_count: members.replica_count(), recent: &executor.recent };
        self.reporter.insert(reporter).poll(now.monotonic, round, self.runs.back().filter(is_of_round), place)
    }

    /// Whether a round's time is too old. The allowance grows with each reopening, so that rounds also run on a slow network.
    fn is_late(&self, executor: &Executor, round: &Round, now: Now) -> bool {
        let extra_seconds = 2_u64.saturating_pow(executor.reopenings()).saturating_sub(1);
        let allowance = self.setup.clock_drift.saturating_add(Duration::from_secs(extra_seconds));
        round.kind == Kind::Execute && Duration::from_micros(now.wall.saturating_sub(round.time)) > allowance
    }

    fn begin(&mut self, executor: &Executor, round: &Round, now: Duration) {
        let revision = executor.store.revision();
        let mut cached_revision = None;
        if let Some(last) = self.runs.back_mut().filter(|_| self.is_cache_known) {
            last.keep_output();
            cached_revision = last.outcome.ok().and_then(|outcome| executor.recent.revision_after(last.round, outcome));
        }
        let is_execute = round.kind == Kind::Execute;
        let calls = Arc::new(Calls {
            version: executor.configuration.service_version(),
            time: is_execute.then_some(round.time),
            forget: cached_revision != Some(revision),
            separate_writes: is_execute,
            accounts: Some(round.accounts.clone()),
            calls: executor.calls_of(round),
        });
        // A program that has not asked for the call of a switch would take it for a client's.
        if round.is_upgrade && self.hello().is_some_and(|hello| !hello.upgrade) {
            let done = Done { results: vec![Some(CallResult::Ok(String::new()))], ..Done::default() };
            let run = Run { result: Ok(done), time: Duration::ZERO, output: ErrorLines::default() };
            self.is_cache_known = false;
            return self.keep(OwnRun::new(round.number, calls, run, executor.configuration.amended(), now));
        }
        let job = Job { calls: calls.clone(), limit: Duration::from_micros(round.limit_micros) };
        self.instance.begin(now, job, revision, (round.number, calls));
    }

    /// Logs new incidents, and records those whose round this replica has run.
    fn announce_incidents(&mut self, executor: &mut Executor, replica: ReplicaId, now: Duration) {
        for run in &self.runs {
            executor.recent.add_outcome(run.round, replica, run.outcome);
        }
        for incident in executor.recent.take_new_incidents() {
            if incident.is_refused {
                tracing::warn!(event = "call_refused", round = incident.round, "{incident}");
            } else {
                tracing::warn!(event = "outcomes_differ", round = incident.round, "{incident}");
            }
            self.unrecorded.push_back(incident.round);
        }
        // This replica's run can end after the round.
        self.unrecorded.retain(|round| {
            let Some(incident) = executor.recent.incidents.iter().find(|incident| incident.round == *round) else { return false };
            let Some(run) = self.runs.iter().find(|run| run.round == *round) else { return true };
            if !incident.is_refused {
                if self.next_record_at >= now.saturating_add(RECORD_BURST) {
                    return false;
                }
                self.next_record_at = self.next_record_at.max(now).saturating_add(RECORD_INTERVAL);
                if !incident.claims.contains(&(replica, Claim::Confirmed)) {
                    self.dissent =
                        Some(Report { round: *round, body: ReportBody::Ran { outcome: run.outcome, micros: 0, part: None } });
                }
            }
            self.launcher.keep_record(incident, &run.describe(incident));
            false
        });
    }
}
