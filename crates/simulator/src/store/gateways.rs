//! The workload of the store runs: gateways that send random commands, follow the events and contend for locks.

use super::contender::{Contender, Phase};
use super::coverage::Coverage;
use super::locks::LockHistory;
use super::oracle::Oracle;
use super::property::{Breach, Property};
use super::recorder::{Recorder, StepLog};
use super::watch::{FIRST_CHANGE, Watch};
use super::{commands, liars};
use crate::checks::Invariant;
use crate::cluster::{Lie, Workload, World};
use crate::genesis::client_entry;
use pbft_message::{Blob, ReplicaId, SequenceNumber, ServiceParameters, Timestamp, codec};
use pbft_protocol::session::Accepted;
use pbft_random::Rng;
use pbft_services::kv::{Action, ActionResult, Command, KeyValueStore, LeaseId, Query, Response, ResponseBody, StoreError};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of gateways. Gateway `g` is client `g + 1`, because client 0 submits the changes of membership.
pub const GATEWAYS: usize = 3;
/// The prefixes of the locks. Each gateway has one contender for each.
const LOCKS: [&str; 2] = ["lock/a/", "lock/b/"];
/// The least time for which the gateways go on after the faults.
const MIN_CALM_TIME: Duration = Duration::from_secs(9);
/// A gateway sends no random command while it has this many requests in flight, which leaves room for its contenders.
const MAX_IN_FLIGHT: usize = 4;

pub struct Gateways {
    pub coverage: Coverage,
    /// The time at which the faults stopped.
    pub healed_at: Option<Duration>,
    parameters: ServiceParameters,
    log: StepLog,
    oracle: Oracle,
    locks: BTreeMap<&'static str, LockHistory>,
    gateways: [Gateway; GATEWAYS],
    last_lease: LeaseId,
    last_query: u32,
}

struct Gateway {
    in_flight: BTreeMap<Timestamp, Sent>,
    /// The newest revision in any result.
    revision: u64,
    /// The watch that follows all events and wakes the contenders.
    feed: Watch,
    /// A watch that often pauses and jumps to other revisions, past and future.
    wanderer: Watch,
    /// The keys whose deletion the feed has delivered.
    deleted: BTreeSet<Blob>,
    contenders: Vec<Contender>,
}

/// A command in flight.
struct Sent {
    command: Command,
    at: Duration,
    /// The lease of the contender that sent it, if one did.
    contender: Option<LeaseId>,
}

impl Gateways {
    pub fn new(parameters: ServiceParameters) -> Self {
        let gateway = |_| Gateway {
            in_flight: BTreeMap::new(),
            revision: 0,
            feed: Watch::new(FIRST_CHANGE, Duration::ZERO),
            wanderer: Watch::new(FIRST_CHANGE, Duration::ZERO),
            deleted: BTreeSet::new(),
            contenders: Vec::new(),
        };
        Self {
            coverage: Coverage::default(),
            healed_at: None,
            parameters,
            log: StepLog::default(),
            oracle: Oracle::new(),
            locks: BTreeMap::new(),
            gateways: std::array::from_fn(gateway),
            last_lease: 0,
            last_query: 0,
        }
    }

    /// Whether the gateways still start work. Afterwards all leases must expire and all watches catch up.
    fn is_active(&self, now: Duration) -> bool {
        self.healed_at.is_none_or(|healed_at| now < healed_at + MIN_CALM_TIME) || !self.coverage.is_sufficient()
    }

    /// Checks that no two contenders rely on one lock at the same instant, each going by its own acknowledged renewals.
    fn expect_exclusion(&self, now: Duration, skew: Duration) -> Result<(), Breach> {
        let contenders = self.gateways.iter().flat_map(|gateway| &gateway.contenders);
        let holders = contenders.filter(|contender| contender.phase == Phase::Hold && now + skew < contender.lease_ends_at);
        let mut held = BTreeSet::new();
        holders
            .map(|holder| holder.lock)
            .try_for_each(|lock| Property::Lock.expect(held.insert(lock), || format!("two hold {lock}")))
    }
}

impl Workload for Gateways {
    type Service = Recorder;

    fn service(&self) -> Recorder {
        Recorder { store: KeyValueStore::new(&self.parameters), log: self.log.clone(), observer: client_entry(0).signing_key }
    }

    fn draw_lie(rng: &mut Rng) -> Lie {
        liars::draw(rng)
    }

    fn tend_client(world: &mut World<Self>, client: usize) {
        let Some(gateway) = client.checked_sub(1) else { return world.check_times() };
        world.tend_watches(gateway);
        if world.workload.is_active(world.now) {
            world.tend_contenders(gateway);
            world.send_random_command(gateway);
        }
    }

    fn on_result(world: &mut World<Self>, client: usize, accepted: Accepted) {
        let result = world.complete_command(client - 1, &accepted);
        world.report(result);
    }

    fn on_answer(world: &mut World<Self>, client: usize, from: ReplicaId, query: u32, answer: &[u8]) {
        let Self { gateways, oracle, coverage, .. } = &mut world.workload;
        let (Gateway { feed, wanderer, deleted, .. }, chain) = (&mut gateways[client - 1], world.clients[client].session.chain());
        let is_for_feed = feed.awaits(query, chain.epoch());
        let watch = if is_for_feed { feed } else { wanderer };
        let (true, Ok(page)) = (watch.awaits(query, chain.epoch()), codec::decode(answer)) else { return };
        let delivered = watch.on_page((from, page), chain.head().amended(), &oracle.model, coverage).map(|revisions| {
            let events = revisions.into_iter().flat_map(|revision| revision.events);
            deleted.extend(events.filter(|event| is_for_feed && event.entry.is_none()).map(|event| event.key));
        });
        world.report(delivered);
    }

    fn draw_read(rng: &mut Rng) -> Vec<u8> {
        commands::draw_read(rng).encode()
    }

    fn revision(&self) -> u64 {
        self.oracle.model.revision()
    }

    fn is_result(&self, operation: &[u8], result: &[u8], revision: u64) -> bool {
        let Some(Command::Action(Action::Range(range))) = Command::decode(operation) else { unreachable!("every read is a range") };
        let Ok(Response { body: ResponseBody::Actions(results), .. }) = Response::decode(result) else { return false };
        matches!(results.as_slice(), [ActionResult::Range(read)] if read.entries == self.oracle.model.entries(&range.keys, revision))
    }

    fn on_executor_step(world: &mut World<Self>, batch: Option<SequenceNumber>) {
        let Self { log, oracle, coverage, .. } = &mut world.workload;
        let steps = std::mem::take(&mut *log.lock().unwrap());
        // Later executions of a batch are compared with the first by their checkpoints.
        if batch == Some(oracle.executed.next()) {
            oracle.executed = oracle.executed.next();
            let result = steps.into_iter().try_for_each(|step| oracle.follow(world.now, world.max_skew, step, coverage));
            world.report(result);
        }
    }

    fn unfinished(world: &World<Self>) -> Option<(Invariant, String)> {
        let Self { gateways, oracle, coverage, .. } = &world.workload;
        let revision = oracle.model.revision();
        let mut watches = gateways.iter().flat_map(|gateway| [&gateway.feed, &gateway.wanderer]);
        let detail = if world.workload.is_active(world.now) {
            format!("the run has covered only {coverage:?}")
        } else if oracle.has_leases() {
            "a lease has not expired".to_owned()
        } else {
            format!("a watch is at revision {} of {revision}", watches.find(|watch| watch.next <= revision)?.next)
        };
        Some((Invariant::RequestsAreAnswered, detail))
    }
}

impl World<Gateways> {
    fn report(&mut self, result: Result<(), Breach>) {
        if let Err(Breach(property, detail)) = result {
            let (invariant, name) = property.labels();
            self.checks.expect(false, invariant, || format!("{name}: {detail}"));
        }
    }

    /// Runs the checks that the mere passing of time can violate.
    fn check_times(&mut self) {
        self.report(self.workload.expect_exclusion(self.now, self.max_skew));
        if let Some(healed_at) = self.workload.healed_at {
            let max_faulty = self.checks.chain.head().amended().max_faulty();
            self.report(self.workload.oracle.expect_expiries(self.now, healed_at, self.max_skew, max_faulty));
        }
    }

    fn tend_watches(&mut self, index: usize) {
        let (is_active, gateway) = (self.workload.is_active(self.now), &mut self.workload.gateways[index]);
        if is_active && self.rng.percent(2) {
            let start = (gateway.revision + 5).saturating_sub(self.rng.below(60)).max(FIRST_CHANGE);
            gateway.wanderer = Watch::new(start, self.now + self.rng.micros(0, 500_000));
        }
        let epoch = self.clients[index + 1].session.chain().epoch();
        let mut queries = Vec::new();
        for watch in [&mut gateway.feed, &mut gateway.wanderer].into_iter().filter(|watch| watch.poll_at <= self.now) {
            self.workload.last_query += 1;
            queries.push((self.workload.last_query, watch.begin_poll(self.now, self.workload.last_query, epoch)));
        }
        queries.into_iter().for_each(|(id, cursor)| self.send_query(index + 1, id, &Query::Events(cursor).encode()));
    }

    fn tend_contenders(&mut self, index: usize) {
        let (now, clock) = (self.now, self.client_clock(index + 1));
        let Gateway { contenders, in_flight, feed, deleted, .. } = &mut self.workload.gateways[index];
        contenders.retain(|contender| !contender.is_over(now));
        for lock in LOCKS {
            if contenders.iter().all(|contender| contender.lock != lock) {
                self.workload.last_lease += 1;
                contenders.push(Contender::new(now, lock, self.workload.last_lease, &mut self.rng));
            }
        }
        let mut due = Vec::new();
        for contender in contenders {
            // After a compaction, the feed may have skipped the deletion.
            if matches!(&contender.phase, Phase::AwaitDeletion(key, seen) if deleted.contains(key) || feed.start > *seen + 1) {
                contender.phase = Phase::FindPredecessor;
            }
            let lease = contender.lease;
            let is_renewal = |command: &Command| matches!(command, Command::Renew { .. });
            let is_waiting = |command: &Command| {
                in_flight.values().any(|sent| sent.contender == Some(lease) && is_renewal(&sent.command) == is_renewal(command))
            };
            let commands = contender.renewal(now, clock).into_iter().chain(contender.step(now, clock));
            due.extend(commands.filter(|command| !is_waiting(command)).map(|command| (command, lease)));
        }
        due.into_iter().for_each(|(command, lease)| self.send_command(index, command, Some(lease)));
    }

    fn send_random_command(&mut self, index: usize) {
        let gateway = &self.workload.gateways[index];
        if gateway.in_flight.len() < MAX_IN_FLIGHT && self.rng.percent(20) {
            let command = commands::draw(&mut self.rng, gateway.revision, self.workload.last_lease);
            self.send_command(index, command, None);
        }
    }

    /// Sends a command, unless the session is full or an equal command is in flight.
    fn send_command(&mut self, index: usize, command: Command, contender: Option<LeaseId>) {
        if self.workload.gateways[index].in_flight.values().all(|sent| sent.command != command)
            && let Some(timestamp) = self.send_request(index + 1, command.encode())
        {
            self.trace.note(self.now, || format!("gateway {index} sends {command:?}"));
            self.workload.oracle.sent(self.now, self.clients[index + 1].session.client(), &command);
            self.workload.gateways[index].in_flight.insert(timestamp, Sent { command, at: self.now, contender });
        }
    }

    fn complete_command(&mut self, index: usize, accepted: &Accepted) -> Result<(), Breach> {
        let Gateways { gateways, oracle, locks, coverage, .. } = &mut self.workload;
        let gateway = &mut gateways[index];
        let sent = gateway.in_flight.remove(&accepted.timestamp).expect("only requests in flight complete");
        let result = Response::decode(&accepted.results[0]);
        self.trace.event(self.now, [index as u64, 0, 0], &accepted.results[0], || format!("gateway {index} accepts {result:?}"));
        oracle.accepted(self.clients[index + 1].session.client(), &sent.command, &accepted.results[0])?;
        coverage.results += 1;
        gateway.revision = gateway.revision.max(result.as_ref().map_or(0, |response| response.revision));
        let Some(contender) = gateway.contenders.iter_mut().find(|one| Some(one.lease) == sent.contender) else { return Ok(()) };
        if matches!(sent.command, Command::Grant { .. } | Command::Renew { .. }) {
            coverage.renewals += u64::from(result.is_ok() && contender.phase != Phase::Grant);
            coverage.late_renewals += u64::from(result == Err(StoreError::LeaseNotFound) && contender.phase != Phase::Release);
            contender.on_renewal(sent.at, &result, &mut self.rng);
        } else if let Some(revision) = contender.on_step(self.now, result, &mut self.rng, coverage) {
            locks.entry(contender.lock).or_default().held(contender.lock, revision, contender.token, &oracle.model)?;
        }
        Ok(())
    }
}
