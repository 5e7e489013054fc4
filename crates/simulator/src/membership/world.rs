//! The event loop, the network and the faults of a run with changes of membership.

use super::checks::{Checks, Situation};
use super::clients::Client;
use super::machine::Machine;
use crate::checks::Invariant;
use crate::genesis::{client_entry, replica_entry};
use crate::world::trace::Trace;
use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, Genesis, Parameters, ReplicaMessage, Request, ServiceParameters, Signed};
use pbft_random::Rng;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The number of clients. The first submits changes, and the others increments.
const CLIENTS: u32 = 3;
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

pub struct World {
    pub rng: Rng,
    pub now: Duration,
    pub trace: Trace,
    pub checks: Checks,
    /// The authenticator of epoch 0. All others derive from it, to share its signature cache.
    pub authenticator: Authenticator,
    pub machines: Vec<Machine>,
    pub clients: Vec<Client>,
    /// The next unused id of keys.
    pub next_key: u32,
    pub changes_left: u64,
    pub healed: bool,
    loss_percent: u64,
    max_delay_micros: u64,
    queue: BTreeMap<(Duration, u64), Event>,
    serial: u64,
}

impl World {
    pub fn new(seed: u64, verbose: bool) -> Self {
        let mut rng = Rng::new(seed);
        let (replicas, checkpoint_interval) = (rng.pick(&[4, 4, 4, 5, 6]), rng.pick(&[1, 2, 4, 8]));
        let genesis = Genesis {
            name: "membership".to_owned(),
            test_network: true,
            parameters: Parameters { checkpoint_interval, log_window: 16, requests_in_flight: 4, ..Parameters::default() },
            service: ServiceParameters::default(),
            replicas: (0..replicas).map(replica_entry).collect(),
            operators: (FIRST_OPERATOR..FIRST_OPERATOR + OPERATORS).map(client_entry).collect(),
            clients: (0..CLIENTS).map(client_entry).collect(),
        };
        let authenticator = Authenticator::with_memory(Arc::new(genesis), 1 << 14);
        let liar = rng.percent(70).then(|| rng.below(replicas.into()) as u32);
        Self {
            machines: (0..replicas).map(|key| Machine::new(key, liar == Some(key), authenticator.chain(), &mut rng)).collect(),
            clients: (0..CLIENTS).map(|id| Client::new(id, &authenticator)).collect(),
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

    pub fn run(&mut self) {
        (0..self.machines.len()).for_each(|machine| self.start(machine));
        self.schedule(TICK, Event::Tick);
        let end = self.rng.micros(4_000_000, 12_000_000);
        while self.changes_left > 0 && self.step(end) {}
        let end = self.now + self.rng.micros(0, 1_000_000);
        while self.step(end) {}

        self.trace.note(self.now, || "the faults stop".to_owned());
        self.healed = true;
        let (end, mut checked_at) = (self.now + LIVENESS_TIMEOUT, self.now);
        while self.step(end) {
            if self.now >= checked_at + TICK {
                checked_at = self.now;
                if self.unfinished().is_none() {
                    break;
                }
            }
        }
        if let Some((invariant, detail)) = self.unfinished() {
            self.checks.expect(false, invariant, || detail);
        }
        self.checks.expect_no_void_execution();
        self.expect_exact_counts();
    }

    /// The first thing that a healed cluster has yet to achieve.
    fn unfinished(&self) -> Option<(Invariant, String)> {
        if let Some(client) = self.clients.iter().position(|client| !client.is_done()) {
            return Some((Invariant::RequestsAreAnswered, format!("client {client} still waits")));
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

    pub fn is_isolated(&self, machine: &Machine) -> bool {
        !self.healed && machine.isolated_until > self.now
    }

    /// Handles the next timer or event that is due by `end`. Returns false if there is none or an invariant was violated.
    fn step(&mut self, end: Duration) -> bool {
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
