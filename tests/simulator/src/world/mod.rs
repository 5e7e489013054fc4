//! The simulated cluster: replica processes, clients, network and disks, driven by one event loop on simulated time.

mod clock;
pub mod costs;
mod describe;
pub mod disk;
pub mod disk_samples;
mod epochs;
pub mod event;
mod executor;
pub mod frame;
mod ingress;
pub mod link;
mod messages;
pub mod network;
pub mod process;
mod queries;
mod records;
mod replica;
mod requests;
pub mod seat;
pub mod trace;
mod transport;

use crate::checks::{Checker, Checkers, History, Invariant, Situations, Verdict};
use crate::clients::{Client, Gateways};
use crate::genesis::{genesis, replica_key};
use crate::operators::Operators;
use crate::plan::Plan;
use crate::world::event::Event;
use crate::world::link::Link;
use crate::world::network::Network;
use crate::world::process::Process;
use crate::world::trace::Trace;
use event::Route;
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{Authenticator, Chain, ClientId, Epoch, Message, ReplicaId, SequenceNumber, Timestamp, View};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between the periodic steps of clients and operators.
pub const TICK: Duration = Duration::from_millis(50);
/// Maximum number of timers that may fire without time advancing. More indicate a livelock.
const MAX_TIMEOUTS_PER_INSTANT: u32 = 1000;
/// The number of events between two runs of the expensive checks.
const INSPECTION_INTERVAL: u64 = 64;

/// Returns true for a message that must be dropped on its way to the given replica.
pub type DropFilter = Box<dyn Fn(u32, &Message) -> bool>;

/// A cluster with its clients, network and disks, simulated on one thread.
pub struct World {
    pub plan: Plan,
    /// The authenticator of epoch 0. Those of later epochs derive from it, to share its signature cache.
    pub authenticator: Authenticator,
    pub now: Duration,
    pub processes: Vec<Process>,
    pub clients: Vec<Client>,
    pub gateways: Gateways,
    pub operators: Operators,
    pub network: Network,
    /// The send queues of the links with limited bandwidth.
    pub links: BTreeMap<Route, Link<Event>>,
    /// The size of each large request (`false`) and of its reply (`true`), however often they were sent.
    pub payloads: BTreeMap<(ClientId, Timestamp, bool), u64>,
    /// The sequence number and the size of each large proposal that a primary has announced.
    pub large_proposals: BTreeMap<Digest, (SequenceNumber, u64)>,
    pub checkers: Checkers,
    pub history: History,
    pub verdict: Verdict,
    pub situations: Situations,
    pub trace: Trace,
    pub rng: Rng,
    queue: BTreeMap<(Duration, u64), Event>,
    serial: u64,
    /// The next timeout of each process.
    timers: Vec<Option<Duration>>,
    pub client_timers: Vec<Option<Duration>>,
    timeouts_this_instant: u32,
    /// The number of times that disks have been salvaged.
    pub salvages: u32,
    /// True once the faults have stopped.
    pub healed: bool,
    /// For each unanswered request, the newest epoch and view of a correct replica when it was submitted or the faults stopped.
    pub submitted_in: BTreeMap<(u32, Timestamp), (Epoch, View)>,
    /// The filter with which a scripted scenario drops messages.
    pub drop_filter: Option<DropFilter>,
    /// If an adversary plays the faulty replicas, the messages that have arrived for them.
    pub adversary_inbox: Option<Vec<Event>>,
}

impl World {
    /// Creates one process for each replica ID in `ids`. With `verbose`, the trace keeps a readable log.
    pub fn new(seed: u64, plan: Plan, ids: &[u32], is_faulty: impl Fn(u32) -> bool, verbose: bool) -> Self {
        let mut rng = Rng::new(seed);
        let authenticator = Authenticator::with_memory(genesis(&plan), 1 << 16);
        let (verdict, situations) = (Verdict::default(), Situations::default());
        let checker =
            Checker::new(authenticator.clone(), &plan.limits, (0..plan.replicas).map(|id| !is_faulty(id)), verdict.clone());
        let process = |(index, id): (u32, &u32)| Process::new(index, replica_key(*id), !is_faulty(*id), &plan, &authenticator);
        let mut processes: Vec<Process> = (0..).zip(ids).map(process).collect();
        processes.iter_mut().for_each(|process| process.set_lie(plan.liars.get(&process.index).copied(), &mut rng));
        let clients = (0..plan.clients + plan.operators).map(|id| Client::new(id, &plan, &authenticator, rng.fork())).collect();
        let network = Network::new(plan.network.clone(), rng.fork());
        Self {
            timers: vec![None; processes.len()],
            client_timers: vec![None; (plan.clients + plan.operators) as usize],
            gateways: Gateways::new(&plan.activities),
            operators: Operators::new(&plan),
            history: History::new(authenticator.chain().clone(), verdict.clone(), situations.clone()),
            plan,
            authenticator,
            now: Duration::ZERO,
            processes,
            clients,
            network,
            links: BTreeMap::new(),
            payloads: BTreeMap::new(),
            large_proposals: BTreeMap::new(),
            checkers: Checkers(vec![checker]),
            verdict,
            situations,
            trace: Trace::new(verbose),
            rng,
            queue: BTreeMap::new(),
            serial: 0,
            timeouts_this_instant: 0,
            salvages: 0,
            healed: false,
            drop_filter: None,
            adversary_inbox: None,
            submitted_in: BTreeMap::new(),
        }
    }

    /// The checker of the newest epoch.
    pub fn checker(&self) -> &Checker {
        self.checkers.newest()
    }

    pub fn schedule(&mut self, delay: Duration, event: Event) {
        self.schedule_at(self.now + delay, event);
    }

    pub fn schedule_at(&mut self, at: Duration, event: Event) {
        self.serial += 1;
        self.queue.insert((at, self.serial), event);
    }

    /// Handles the next timer or event that is due by `end`. Returns false if there is none or an invariant was violated.
    pub fn step(&mut self, end: Duration) -> bool {
        if self.verdict.violation().is_some() {
            return false;
        }
        let timer = (0..).zip(&self.timers).filter_map(|(process, at)| at.map(|at| (at, process))).min();
        let client = (0..).zip(&self.client_timers).filter_map(|(id, at)| at.map(|at| (at, id))).min();
        let next = self.queue.first_key_value().map(|(key, _)| *key);
        let soonest = [timer.map(|(at, _)| at), client.map(|(at, _)| at), next.map(|(at, _)| at)].into_iter().flatten().min();
        let Some(soonest) = soonest.filter(|at| *at <= end) else { return false };
        if soonest > self.now {
            self.timeouts_this_instant = 0;
        }
        self.now = self.now.max(soonest);
        if let Some((_, process)) = timer.filter(|(at, _)| *at == soonest) {
            self.wake(process);
        } else if let Some((_, id)) = client.filter(|(at, _)| *at == soonest) {
            self.clients[id as usize].session.handle_timeout(soonest);
            self.drain_client(id);
        } else if let Some(event) = next.and_then(|key| self.queue.remove(&key)) {
            self.dispatch(event);
        }
        true
    }

    pub fn run_until(&mut self, end: Duration) {
        while self.step(end) {
            self.inspect_periodically();
        }
        self.now = self.now.max(end);
    }

    /// Runs until `condition` holds or time reaches `end`. Returns false on timeout, but true after a violation.
    pub fn wait_for(&mut self, end: Duration, condition: impl Fn(&Self) -> bool) -> bool {
        loop {
            if condition(self) {
                return true;
            }
            if !self.step(end) {
                self.now = self.now.max(end);
                return self.verdict.violation().is_some();
            }
            self.inspect_periodically();
        }
    }

    /// Runs the expensive checks on all correct replicas, once every `INSPECTION_INTERVAL` events.
    pub fn inspect_periodically(&mut self) {
        if !self.trace.events().is_multiple_of(INSPECTION_INTERVAL) {
            return;
        }
        for process in &self.processes {
            if let (true, Some(running)) = (process.correct, &process.running) {
                self.checkers.of(running.core.epoch()).inspect(running.core.id.0, &running.replica);
                let (admitted, authorised) = (&running.authorised, running.execution.authorised());
                self.verdict.expect(*admitted == authorised, Invariant::ClientsAreKnown, || {
                    format!("replica {} admits the clients {admitted:?}, but its state authorises {authorised:?}", process.index)
                });
                self.expect_timeout_fits(process.index, &running.replica);
            }
        }
    }

    fn wake(&mut self, process: u32) {
        self.timeouts_this_instant += 1;
        if self.timeouts_this_instant > MAX_TIMEOUTS_PER_INSTANT {
            return self
                .verdict
                .fail(Invariant::RequestsAreAnswered, || format!("a timer of process {process} fires in an endless loop"));
        }
        let now = self.now;
        self.trace.event(now, [1, u64::from(process), 0], &[], || format!("{process} wakes"));
        let node = &mut self.processes[process as usize];
        let local = node.now(now);
        let Some(running) = &mut node.running else { return };
        if !running.blocked_on_disk
            && let Some(stall) = running.replica.poll_timeout().and_then(|deadline| local.monotonic.checked_sub(deadline))
        {
            running.replica.handle_stall(local, stall);
            running.replica.handle_timeout(local);
        }
        match running.execution.handle_timeout(local.monotonic) {
            Ok(effects) => effects.into_iter().for_each(|effect| self.execution_effect(process, effect)),
            Err(error) => return self.execution_failed(process, &error),
        }
        if self.plan.activities.has_program {
            self.poll_runner(process);
            self.answer_queries(process);
        }
        self.report_clock(process);
        self.drain_effects(process);
    }

    fn dispatch(&mut self, event: Event) {
        if let Some(inbox) = &mut self.adversary_inbox
            && let Event::Frame { to, .. } | Event::Request { to, .. } = &event
            && !self.processes[*to as usize].correct
        {
            return inbox.push(event);
        }
        match event {
            Event::Frame { to, .. } | Event::Request { to, .. } if !self.plan.signature_time.is_zero() => {
                self.processes[to as usize].ingress.push(event);
                self.verify_next(to);
            }
            _ => self.handle(event),
        }
    }

    fn verify_next(&mut self, process: u32) {
        if let Some(time) = self.processes[process as usize].ingress.begin_turn(self.plan.signature_time) {
            self.schedule(time, Event::Verified { process });
        }
    }

    fn on_verified(&mut self, process: u32) {
        for frame in self.processes[process as usize].ingress.end_turn() {
            self.handle(frame);
        }
        self.verify_next(process);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Verified { process } => self.on_verified(process),
            Event::Frame { from, to, frame } => self.on_frame(from, to, &frame),
            Event::Request { client, to, bytes } => self.on_client_message(client, to, &bytes),
            Event::Answer { from, client, bytes } => self.on_answer(from, client, &bytes),
            Event::Departure { route } => self.on_departure(route),
            Event::PeerUp { process, peer } => self.on_peer_up(process, peer),
            Event::Connected { client, process } => self.on_connected(client, process),
            Event::Journal { process, incarnation } => self.on_journal(process, incarnation),
            Event::Execute { process, incarnation } => self.on_execute(process, incarnation),
            Event::SaveSnapshot { process, incarnation } => self.on_save(process, incarnation),
            Event::Start { process } => self.start(process),
            Event::Resume { process } => self.resume(process),
            Event::FreeDisk { process } => self.processes[process as usize].disk.set_free_space(None),
            Event::Submit { client } => self.submit(client),
            Event::CopyDisk { process } => self.on_copy_disk(process),
            Event::LoseDisk { process } => self.on_lose_disk(process),
            Event::Operator { process } => self.on_operator(process),
            Event::InjectFault => self.inject_fault(),
            Event::Tick => self.tick(),
        }
    }

    fn tick(&mut self) {
        self.tend_members();
        self.tend_clients();
        (0..self.processes.len() as u32).for_each(|process| self.work_on_fetches(process));
        self.tend_operators();
        self.tend_salvage();
        self.schedule(TICK, Event::Tick);
    }

    /// Reschedules the event if the process is paused, and returns whether it is.
    pub fn defer_if_paused(&mut self, process: u32, event: impl FnOnce() -> Event) -> bool {
        let paused = self.processes[process as usize].paused;
        if paused {
            self.schedule(Duration::from_millis(5), event());
        }
        paused
    }

    /// The processes that run a replica of the chain's newest epoch: two for a twin, otherwise at most one.
    pub fn processes_of(&self, chain: &Chain, replica: ReplicaId) -> Vec<u32> {
        let key = chain.head().amended().replica(replica).map(|entry| entry.signing_key);
        self.processes.iter().filter(|process| Some(process.key) == key).map(|process| process.index).collect()
    }

    /// Recomputes the next timeout of a process.
    pub fn update_timer(&mut self, process: u32) {
        self.timers[process as usize] = self.processes[process as usize].next_timeout();
    }
}
