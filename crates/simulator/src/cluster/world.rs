//! The event loop, the network and the faults.

use super::checks::{Checks, Situation};
use super::clients::Client;
use super::machine::Machine;
use super::workload::Workload;
use crate::checks::{Invariant, Violation};
use crate::genesis::{client_entry, replica_entry};
use crate::run::Outcome;
use crate::world::trace::Trace;
use pbft_crypto::PublicKey;
use pbft_message::{
    Authenticator, Blob, ClientId, Genesis, Parameters, Read, ReplicaMessage, Request, ServiceParameters, Signed, Timestamp,
};
use pbft_random::Rng;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The id of the first operator's keys, and the number of operators in the genesis.
pub const FIRST_OPERATOR: u32 = 100;
pub const OPERATORS: u32 = 3;
/// The id of the first key that is not in the genesis.
pub const FIRST_NEW_KEY: u32 = 200;
/// Interval between the steps of the operator, the adversary and the clients.
const TICK: Duration = Duration::from_millis(50);
/// The time allowed for recovery once the faults have stopped.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone)]
pub enum Event {
    /// A frame travels between the holders of two signing keys.
    Frame {
        from: PublicKey,
        to: PublicKey,
        bytes: Rc<[u8]>,
    },
    Request {
        to: PublicKey,
        request: Signed<Request>,
    },
    Query {
        to: PublicKey,
        client: usize,
        query: u64,
        question: Blob,
    },
    Read {
        to: PublicKey,
        client: usize,
        read: Read,
    },
    Attest {
        to: PublicKey,
        client: usize,
        request: (ClientId, Timestamp),
    },
    Reply {
        from: PublicKey,
        client: usize,
        message: Box<ReplicaMessage>,
    },
    Journal {
        machine: usize,
        incarnation: u64,
    },
    Execute {
        machine: usize,
        incarnation: u64,
    },
    Start {
        machine: usize,
    },
    Tick,
}

pub struct World<W: Workload> {
    pub workload: W,
    pub rng: Rng,
    pub now: Duration,
    pub trace: Trace,
    pub checks: Checks,
    /// The authenticator of epoch 0. All others derive from it, to share its signature cache.
    pub authenticator: Authenticator,
    pub machines: Vec<Machine<W::Service>>,
    /// The first client also submits the changes.
    pub clients: Vec<Client>,
    /// The next unused id of keys.
    pub next_key: u32,
    pub changes_left: u64,
    pub healed: bool,
    /// The greatest difference between two correct clocks.
    pub max_skew: Duration,
    loss_percent: u64,
    max_delay_micros: u64,
    queue: BTreeMap<(Duration, u64), Event>,
    serial: u64,
}

/// The genesis of a cluster with this many replicas and clients.
pub fn genesis(name: &str, replicas: u32, clients: u32, parameters: Parameters) -> Genesis {
    Genesis {
        name: name.to_owned(),
        test_network: true,
        parameters,
        service: ServiceParameters::default(),
        replicas: (0..replicas).map(replica_entry).collect(),
        operators: (FIRST_OPERATOR..FIRST_OPERATOR + OPERATORS).map(client_entry).collect(),
        clients: (0..clients).map(client_entry).collect(),
    }
}

impl<W: Workload> World<W> {
    pub fn new(workload: W, genesis: Genesis, liars: &[u32], mut rng: Rng, verbose: bool) -> Self {
        let (replicas, clients) = (genesis.replicas.len() as u32, genesis.clients.len() as u32);
        let authenticator = Authenticator::with_memory(Arc::new(genesis), 1 << 14);
        let machine = |key| {
            let lie = liars.contains(&key).then(|| W::draw_lie(&mut rng));
            Machine::new(key, lie, authenticator.chain(), &mut rng)
        };
        Self {
            workload,
            machines: (0..replicas).map(machine).collect(),
            clients: (0..clients).map(|id| Client::new(id, &authenticator)).collect(),
            max_skew: Duration::ZERO,
            checks: Checks::new(authenticator.chain().clone()),
            next_key: FIRST_NEW_KEY,
            changes_left: rng.between(2, 5),
            loss_percent: rng.pick(&[0, 0, 2, 10]),
            max_delay_micros: rng.pick(&[2_000, 10_000, 40_000]),
            now: Duration::ZERO,
            trace: Trace::new(verbose),
            healed: false,
            queue: BTreeMap::new(),
            serial: 0,
            authenticator,
            rng,
        }
    }

    /// Runs `phases` and collects the outcome. A panic is reported as a violation.
    pub fn into_outcome(mut self, seed: u64, phases: impl FnOnce(&mut Self)) -> Outcome {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| phases(&mut self))) {
            let detail = panic.downcast_ref::<String>().cloned().unwrap_or_else(|| "panic without a message".to_owned());
            self.checks.violation.get_or_insert(Violation { invariant: Invariant::NoPanic, detail });
        }
        let (hash, events) = (self.trace.hash(), self.trace.events());
        Outcome { seed, hash, events, violation: self.checks.violation, lines: self.trace.into_lines() }
    }

    /// Sets the clocks of machines and clients apart by up to `max_skew`. Many are at the extremes.
    pub fn skew_clocks(&mut self, max_skew: Duration) {
        self.max_skew = max_skew;
        let machines = self.machines.iter_mut().map(|machine| &mut machine.clock_offset);
        for offset in machines.chain(self.clients.iter_mut().map(|client| &mut client.clock_offset)) {
            let between = self.rng.micros(0, max_skew.as_micros() as u64);
            *offset = self.rng.pick(&[Duration::ZERO, between, max_skew]);
        }
    }

    pub fn start_all(&mut self) {
        let Self { max_skew, changes_left, loss_percent, .. } = self;
        let lies: Vec<_> = self.machines.iter().map(|machine| machine.lie).collect();
        self.trace.note(self.now, || {
            format!("Plan {{ lies: {lies:?}, max_skew: {max_skew:?}, changes: {changes_left}, loss_percent: {loss_percent} }}")
        });
        (0..self.machines.len()).for_each(|machine| self.start(machine));
        self.schedule(TICK, Event::Tick);
    }

    /// Stops the faults, and runs until the cluster has settled and the workload is finished.
    pub fn heal(&mut self) {
        self.trace.note(self.now, || "the faults stop".to_owned());
        self.healed = true;
        let (end, mut checked_at) = (self.now + LIVENESS_TIMEOUT, self.now);
        while self.step(end) {
            if self.now >= checked_at + TICK {
                checked_at = self.now;
                if self.unfinished().or_else(|| self.unanswered_read()).is_none() {
                    break;
                }
            }
        }
        let unanswered_read = self.unanswered_read().filter(|_| !self.is_liar_blocking_reads());
        if let Some((invariant, detail)) = self.unfinished().or(unanswered_read) {
            self.checks.expect(false, invariant, || detail);
        }
        self.checks.expect_no_void_execution();
    }

    /// The first thing that a healed cluster has yet to achieve, apart from unordered reads.
    fn unfinished(&self) -> Option<(Invariant, String)> {
        if let Some(client) = self.clients.iter().position(|client| !client.in_flight.is_empty() || client.receipt.is_some()) {
            return Some((Invariant::RequestsAreAnswered, format!("client {client} still waits")));
        }
        if let Some(unfinished) = W::unfinished(self) {
            return Some(unfinished);
        }
        let chain = &self.checks.chain;
        let members = self.machines.iter().filter(|machine| machine.lie.is_none() && machine.is_member_of(chain));
        let progress: Vec<_> = members.map(Machine::progress).collect();
        let is_settled =
            |one: &Option<_>| one.is_some_and(|(epoch, _, votes)| epoch == chain.epoch() && votes) && *one == progress[0];
        let has_completed = self.clients[0].applied == chain.epoch().0;
        (!progress.iter().all(is_settled) || !has_completed || self.awaits_rotation())
            .then(|| (Invariant::LaggardsCatchUp, format!("in epoch {}, the members are at {progress:?}", chain.epoch().0)))
    }

    fn awaits_rotation(&self) -> bool {
        self.machines.iter().any(|machine| machine.next_key_in(&self.checks.chain).is_some())
    }

    pub fn schedule(&mut self, delay: Duration, event: Event) {
        self.serial += 1;
        self.queue.insert((self.now + delay, self.serial), event);
    }

    /// Sends an event over the network, which may lose, delay or repeat it.
    pub fn transmit(&mut self, event: Event) {
        let (loss, max_delay) = if self.healed { (0, 2_000) } else { (self.loss_percent, self.max_delay_micros) };
        if !self.healed && self.rng.permille(5) {
            let much_later = self.rng.micros(0, 2_000_000);
            self.schedule(much_later, event.clone());
        }
        if !self.rng.percent(loss) {
            let delay = self.rng.micros(200, max_delay);
            self.schedule(delay, event);
        }
    }

    /// The running machine that holds this key, unless it is cut off.
    pub fn reachable(&self, key: PublicKey) -> Option<usize> {
        self.machines.iter().position(|machine| machine.key == key && machine.running.is_some() && !self.is_isolated(machine))
    }

    pub fn is_isolated(&self, machine: &Machine<W::Service>) -> bool {
        !self.healed && machine.isolated_until > self.now
    }

    /// Handles the next timer or event that is due by `end`. Returns false if there is none or an invariant was violated.
    pub fn step(&mut self, end: Duration) -> bool {
        let machine = self.machines.iter().enumerate().filter_map(|(index, machine)| Some((machine.next_timeout()?, index))).min();
        let client =
            self.clients.iter().enumerate().filter_map(|(index, client)| Some((client.session.poll_timeout()?, index))).min();
        let queued = self.queue.first_key_value().map(|((at, _), _)| *at);
        let soonest = [machine.map(|(at, _)| at), client.map(|(at, _)| at), queued].into_iter().flatten().min();
        let Some(soonest) = soonest.filter(|at| *at <= end && self.checks.violation.is_none()) else { return false };
        self.now = self.now.max(soonest);
        self.trace.event(self.now, [self.serial, 0, 0], &[], || "step".to_owned());
        self.checks.expect(self.trace.events() < 5_000_000, Invariant::RequestsAreAnswered, || "the run does not end".to_owned());
        match (machine, client) {
            (Some((at, machine)), _) if at == soonest => self.wake(machine),
            (_, Some((at, client))) if at == soonest => self.wake_client(client),
            _ => self.queue.pop_first().into_iter().for_each(|(_, event)| self.dispatch(event)),
        }
        true
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Frame { from, to, bytes } => self.on_frame(from, to, &bytes),
            Event::Request { to, request } => self.on_request(to, request),
            Event::Query { to, client, query, question } => self.on_query(to, client, query, question),
            Event::Read { to, client, read } => self.on_read(to, client, read),
            Event::Attest { to, client, request } => self.on_attest(to, client, request),
            Event::Reply { from, client, message } => self.on_reply(from, client, *message),
            Event::Journal { machine, incarnation } if self.machines[machine].incarnation == incarnation => {
                self.on_journal(machine)
            }
            Event::Execute { machine, incarnation } if self.machines[machine].incarnation == incarnation => {
                self.on_execute(machine)
            }
            Event::Journal { .. } | Event::Execute { .. } => {}
            Event::Start { machine } => self.start(machine),
            Event::Tick => {
                self.tend_machines();
                self.tend_clients();
                if !self.healed {
                    self.propose_change();
                    self.attack();
                    self.inject_fault();
                }
                self.schedule(TICK, Event::Tick);
            }
        }
    }

    fn inject_fault(&mut self) {
        let machine = self.rng.index(self.machines.len());
        let is_calm = self.machines.iter().all(|machine| !self.is_isolated(machine));
        match self.rng.below(100) {
            0..2 => self.crash(machine),
            2..5 if is_calm => self.machines[machine].isolated_until = self.now + self.rng.micros(100_000, 4_000_000),
            _ => {}
        }
    }

    /// A machine has executed a change. Sometimes this arms a crash within its switch, or cuts off the primary.
    pub fn on_change_executed(&mut self, machine: usize, primary: PublicKey) {
        if self.healed {
            return;
        }
        self.machines[machine].is_ending = true;
        if self.rng.percent(8)
            && let Some(primary) = self.reachable(primary)
        {
            self.machines[primary].isolated_until = self.now + self.rng.micros(700_000, 1_500_000);
        }
        if self.rng.percent(10) {
            self.machines[machine].steps_until_crash = Some(self.rng.below(60));
        }
    }

    /// A machine holds a hand-off. Sometimes it crashes within the next few steps.
    pub fn on_switch(&mut self, machine: usize, epochs: u64) {
        self.machines[machine].is_ending = false;
        if epochs >= 2 {
            self.checks.reached.insert(Situation::SleptThroughTwoEpochs);
        }
        if !self.healed && self.rng.percent(20) {
            self.machines[machine].steps_until_crash = Some(self.rng.below(8));
        }
    }
}
