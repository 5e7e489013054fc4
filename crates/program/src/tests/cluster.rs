//! Four services with their runners, on one log and in simulated time.

use super::fixture::{TestProgram, chunks, client, configure, genesis, shown};
use crate::ProgramService;
use pbft_chunkmap::Sizes;
use pbft_crypto::Digest;
use pbft_message::round::Report;
use pbft_message::{
    Blobs, ClientId, Genesis, PROGRAM_QUESTION, ProgramStatus, ReplicaId, Request, SequenceNumber, Timestamp, codec,
};
use pbft_protocol::Now;
use pbft_protocol::service::{Capabilities, ClockReading, Queries, Rounds, RunnerSetup, Service};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub const START: u64 = 1_800_000_000_000_000;
pub const DRIFT: Duration = Duration::from_secs(5);
/// The time from a report to its batch.
const ORDERING_TIME: Duration = Duration::from_millis(2);

pub struct Cluster {
    pub services: Vec<ProgramService>,
    pub programs: Vec<TestProgram>,
    pub now: Duration,
    /// The time by which the primary holds the agreed time back.
    pub backdating: Duration,
    pub sequence: u64,
    last_timestamp: u64,
    pub results: BTreeMap<Timestamp, Vec<String>>,
    /// All reports so far.
    pub reports: Vec<(ReplicaId, Report)>,
}

impl Cluster {
    pub fn new() -> Self {
        Self::with(&genesis(4), |_| {})
    }

    pub fn with(genesis: &Genesis, change: impl Fn(&mut TestProgram)) -> Self {
        let mut programs = Vec::from_iter((0..4).map(|replica| TestProgram { replica, ..TestProgram::default() }));
        programs.iter_mut().for_each(change);
        let mut services = Vec::new();
        for (program, entry) in programs.iter().zip(&genesis.replicas) {
            let mut service = ProgramService::with_sizes(genesis, Arc::new(program.clone()), Sizes::TINY);
            service.start(RunnerSetup { replica: entry.signing_key, clock_drift: DRIFT, wake: Arc::new(|| {}) });
            services.push(service);
        }
        let now = Duration::ZERO;
        Self {
            services,
            programs,
            now,
            backdating: now,
            sequence: 0,
            last_timestamp: 0,
            results: BTreeMap::new(),
            reports: Vec::new(),
        }
    }

    pub fn wall(&self) -> u64 {
        START + self.now.as_micros() as u64
    }

    /// Runs a batch at every replica. `is_certified` says whether it has reports that certify the clock.
    pub fn batch(&mut self, is_certified: bool, work: impl Fn(&mut ProgramService)) {
        self.sequence += 1;
        let (sequence, wall) = (SequenceNumber(self.sequence), self.wall());
        let agreed = wall - self.backdating.as_micros() as u64;
        let mut all = Vec::new();
        for service in &mut self.services {
            if let Some(clock) = service.as_clock_mut() {
                clock.observe_clock(ClockReading::Proposal { sequence, clock: agreed, agreed });
                if is_certified {
                    clock.advance_clock(wall, agreed);
                }
            }
            work(service);
            all.push(service.end_batch(sequence, agreed));
        }
        assert!(all.iter().all(|finished| *finished == all[0]));
        for finished in all.swap_remove(0) {
            assert_eq!(self.results.insert(finished.timestamp, shown(&finished.results.parts())), None);
        }
    }

    /// Orders requests in one batch.
    pub fn send_all<T: AsRef<[u8]>>(&mut self, requests: &[(ClientId, &[T])]) -> Vec<Timestamp> {
        let requests = requests.iter().map(|(client, operations)| {
            self.last_timestamp += 1;
            Request { client: *client, timestamp: Timestamp(self.last_timestamp), operations: Blobs::new(operations) }
        });
        let requests = Vec::from_iter(requests);
        self.batch(false, |service| requests.iter().for_each(|request| assert!(service.queue(request, Digest::ZERO))));
        requests.iter().map(|request| request.timestamp).collect()
    }

    pub fn send<T: AsRef<[u8]>>(&mut self, client: ClientId, operations: &[T]) -> Timestamp {
        self.send_all(&[(client, operations)])[0]
    }

    /// Orders reports in one batch.
    pub fn order(&mut self, reports: Vec<(ReplicaId, Report)>) {
        self.batch(true, |service| reports.iter().for_each(|(replica, report)| service.handle_report(*replica, report.clone())));
        self.reports.extend(reports);
    }

    /// Polls the runners, and returns their reports.
    pub fn poll(&mut self) -> Vec<(ReplicaId, Report)> {
        let now = Now { monotonic: self.now, wall: self.wall() };
        let reports =
            (0..).map(ReplicaId).zip(&mut self.services).map(|(id, service)| Some((id, service.poll(now, ReplicaId(0)).report?)));
        reports.flatten().collect()
    }

    /// Orders the next reports, or else waits for the next timer.
    pub fn step(&mut self) {
        self.step_until(None);
    }

    /// Lets time pass.
    pub fn idle(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step_until(Some(end));
        }
    }

    /// Replaces every service by one that is restored from its snapshot, at a version of the service.
    pub fn restore(&mut self, version: u32) {
        for (index, (service, program)) in self.services.iter_mut().zip(&self.programs).enumerate() {
            let saved = chunks(service);
            *service = ProgramService::with_sizes(&genesis(4), Arc::new(program.clone()), Sizes::TINY);
            service.restore(saved).unwrap();
            configure(service, 4, version);
            let replica = genesis(4).replicas[index].signing_key;
            service.start(RunnerSetup { replica, clock_drift: DRIFT, wake: Arc::new(|| {}) });
        }
    }

    fn step_until(&mut self, end: Option<Duration>) {
        let reports = self.poll();
        let deadline = self.services[0].as_clock().and_then(|clock| clock.next_deadline());
        let deadline = deadline.map(|wall| Duration::from_micros(wall.saturating_sub(START)));
        if !reports.is_empty() || deadline.is_some_and(|deadline| deadline <= self.now) {
            self.now += ORDERING_TIME;
            return self.order(reports);
        }
        let next = self.services.iter().filter_map(Rounds::poll_timeout).chain(deadline).chain(end).min();
        self.now = self.now.max(next.expect("the cluster is not stuck"));
    }

    pub fn wait(&mut self, request: Timestamp) -> Vec<String> {
        while !self.results.contains_key(&request) {
            self.step();
        }
        self.results[&request].clone()
    }

    pub fn call<T: AsRef<[u8]>>(&mut self, operations: &[T]) -> Vec<String> {
        let request = self.send(client(), operations);
        self.wait(request)
    }

    /// The entries as `key=value`. All replicas must have the same state.
    pub fn entries(&self) -> Vec<String> {
        assert!(self.services.iter().all(|service| chunks(service) == chunks(&self.services[0])));
        self.services[0].entries().unwrap().into_iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    /// The number of calls in each job of a replica's program.
    pub fn job_sizes(&self, replica: usize) -> Vec<usize> {
        self.programs[replica].jobs.lock().unwrap().iter().map(|calls| calls.calls.len()).collect()
    }

    pub fn status(&self, replica: usize, asker: ClientId) -> ProgramStatus {
        codec::decode(&self.services[replica].query(asker, PROGRAM_QUESTION, &mut 0).unwrap()).unwrap()
    }
}
