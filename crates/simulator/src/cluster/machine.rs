//! A machine that runs a replica, and the daemon's threads on it, step by step.

mod effects;
mod ingress;
mod service;

use super::checks::Situation;
use super::lie::Lie;
use super::workload::Workload;
use super::world::{Event, FIRST_NEW_KEY, World};
use crate::checks::Invariant;
use crate::genesis::replica_key;
use crate::world::disk::SharedDisk;
use crate::world::process::WALL_AT_START;
use pbft_byzantine::Context;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{Authenticator, Chain, Epoch, ReplicaId, SequenceNumber};
use pbft_protocol::agreement::{Config, Limits, Replica, Retirement, Timing, verify_records};
use pbft_protocol::service::Service;
use pbft_protocol::{Now, Outbound};
use pbft_random::Rng;
use pbft_replica::{Attester, Execution, ExecutorCommand, JournalWriter, Reads, Recovered, ServiceQueries, Throttle, recover_with};
use pbft_storage::{Identity, Journal, Snapshots};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const SEGMENT_BYTES: u64 = 64 << 10;

pub struct Machine<S: Service> {
    pub key: PublicKey,
    pub secret: SecretKey,
    /// The key that a proposed rotation brings in.
    pub next_secret: Option<SecretKey>,
    /// A liar also never pads to the end of an epoch, proposes beyond it, and ignores its own removal.
    pub lie: Option<Lie>,
    /// The lead of its wall clock over simulated time.
    pub clock_offset: Duration,
    pub running: Option<Box<Running<S>>>,
    pub incarnation: u64,
    pub isolated_until: Duration,
    pub steps_until_crash: Option<u64>,
    /// Whether it has executed a change and has no hand-off yet.
    pub is_ending: bool,
    /// Whether it has left the cluster for good.
    is_gone: bool,
    /// The chain that it is given at a start, as a joiner fetches one.
    given: Chain,
    identity: Identity,
    disk: SharedDisk,
    /// The longest step of its executor. A slow one learns late of the end of an epoch.
    max_execute_micros: u64,
}

pub struct Running<S: Service> {
    pub replica: Replica,
    pub execution: Execution<S, SharedDisk>,
    /// The epoch in which each of the daemon's threads sends. The core's is also that of ingress.
    core: Authenticator,
    journal_chain: Chain,
    pub executor_chain: Chain,
    writer: JournalWriter<SharedDisk>,
    is_syncing: bool,
    commands: VecDeque<Command>,
    snapshots: Snapshots<SharedDisk>,
    throttle: Throttle,
    /// The waiting service queries, by client.
    queries: ServiceQueries<usize>,
    attester: Attester<usize>,
    reads: Reads<usize>,
    /// The time at which its next clock report is due.
    report_at: Option<Duration>,
    outbound: Option<Outbound>,
    /// The peers whose recovery responses have arrived in the core's epoch.
    witnesses: BTreeSet<ReplicaId>,
    /// The newest epoch in which its first vote has been checked.
    checked: Option<Epoch>,
}

/// An entry in the executor's queue.
enum Command {
    Execution(ExecutorCommand),
    FromPeer(Epoch, ExecutorCommand),
    EnterEpoch(Chain),
}

impl<S: Service> Machine<S> {
    /// A machine with new keys and an empty journal.
    pub fn new(key: u32, lie: Option<Lie>, chain: &Chain, rng: &mut Rng) -> Self {
        let (secret, disk) = (replica_key(key), SharedDisk::default());
        let identity = Identity { cluster: chain.cluster_id(), owner: secret.public() };
        Journal::create(disk.clone(), &identity, &[1; 32], SEGMENT_BYTES).expect("the disk has no faults");
        Self {
            key: secret.public(),
            secret,
            next_secret: None,
            lie,
            clock_offset: Duration::ZERO,
            running: None,
            incarnation: 0,
            isolated_until: Duration::ZERO,
            steps_until_crash: None,
            is_ending: false,
            is_gone: false,
            given: chain.clone(),
            identity,
            disk,
            max_execute_micros: rng.pick(&[200, 5_000, 30_000]),
        }
    }

    pub fn is_member_of(&self, chain: &Chain) -> bool {
        chain.head().replica_with(self.key).is_some()
    }

    /// The next key, once a rotation to it has taken effect.
    pub fn next_key_in(&self, chain: &Chain) -> Option<&SecretKey> {
        self.next_secret.as_ref().filter(|next| chain.head().history().any(|epoch| epoch.replica_with(next.public()).is_some()))
    }

    /// The epoch, the last executed sequence number, and whether it votes.
    pub fn progress(&self) -> Option<(Epoch, SequenceNumber, bool)> {
        let replica = &self.running.as_ref()?.replica;
        Some((replica.chain().epoch(), replica.executed(), replica.non_voting_reason().is_none()))
    }

    pub fn next_timeout(&self) -> Option<Duration> {
        let running = self.running.as_ref()?;
        running.replica.poll_timeout().into_iter().chain(running.execution.poll_timeout()).chain(running.report_at).min()
    }

    fn wall_clock(&self, now: Duration) -> u64 {
        WALL_AT_START + (now + self.clock_offset).as_micros() as u64
    }

    /// The liar's strategy, set up for the authenticator's epoch.
    fn outbound(&self, authenticator: &Authenticator) -> Option<Outbound> {
        let signer = authenticator.signer(authenticator.chain().head().replica_with(self.key)?, self.secret.clone());
        Some(self.lie?.strategy?.outbound(&Context { authenticator: authenticator.clone(), signer, seed: self.incarnation }))
    }
}

impl<W: Workload> World<W> {
    /// The clocks that a machine's core reads. A liar's wall clock is the time that it proposes.
    fn clocks(&self, index: usize) -> Now {
        let machine = &self.machines[index];
        Now { monotonic: self.now, wall: machine.lie.unwrap_or_default().time.at(machine.wall_clock(self.now)) }
    }

    /// Recovers a machine's replica from its disk, unless it is running or gone.
    pub fn start(&mut self, index: usize) {
        let (now, machine) = (self.clocks(index), &mut self.machines[index]);
        if machine.running.is_some() || machine.is_gone {
            return;
        }
        let authenticator = self.authenticator.with_chain(machine.given.clone());
        let signer = authenticator.signer(ReplicaId(0), machine.secret.clone());
        let config = Config { authenticator, timing: Timing::default(), limits: Limits::default() };
        let disks = (machine.disk.clone(), machine.disk.clone(), machine.disk.clone());
        let recovered = recover_with(disks, &machine.identity, self.workload.service(), config, signer, now, verify_records);
        let Recovered { journal, mut snapshots, fetched, executor, replica, .. } = match recovered {
            Ok(recovered) => recovered,
            Err(error) => return self.checks.expect(false, Invariant::Recovers, || format!("machine {index}: {error}")),
        };
        let chain = replica.chain().clone();
        if snapshots.list().is_ok_and(|list| list.last().is_some_and(|last| chain.after(SequenceNumber(*last)).epoch() > Epoch(0)))
        {
            self.checks.reached.insert(Situation::RestartFromSnapshotOfLaterEpoch);
        }
        let own = chain.head().replica_with(machine.key);
        let others = chain.head().amended().replica_ids().filter(|id| Some(*id) != own).collect();
        let core = self.authenticator.with_chain(chain.clone());
        machine.running = Some(Box::new(Running {
            replica,
            execution: Execution::new(executor, others, fetched, 32 << 20),
            outbound: machine.outbound(&core),
            core,
            journal_chain: chain.clone(),
            executor_chain: chain.clone(),
            writer: JournalWriter::new(journal),
            is_syncing: false,
            commands: VecDeque::new(),
            snapshots,
            throttle: Throttle::default(),
            queries: ServiceQueries::default(),
            reads: Reads::default(),
            attester: Attester::new(machine.secret.clone()),
            report_at: None,
            witnesses: BTreeSet::new(),
            checked: None,
        }));
        self.trace.note(self.now, || format!("{index} starts in epoch {} as replica {own:?}", chain.epoch().0));
        // Recovery executes the journaled batches of earlier epochs again.
        W::on_executor_step(self, None);
        self.report_clock(index);
        self.drain_effects(index);
    }

    /// Crashes a machine, which loses its unsynced writes, and schedules its restart.
    pub fn crash(&mut self, index: usize) {
        let Some(running) = self.stop(index) else { return };
        if running.core.chain().epoch() > running.journal_chain.epoch() {
            self.checks.reached.insert(Situation::CrashBeforeHandOffIsDurable);
        } else if running.core.chain().epoch() > Epoch(0) && running.checked < Some(running.core.chain().epoch()) {
            self.checks.reached.insert(Situation::CrashAfterHandOffIsDurable);
        }
        let longest = self.rng.pick(&[50_000, 500_000, 3_000_000]);
        let down = self.rng.micros(1_000, longest);
        self.schedule(down, Event::Start { machine: index });
    }

    fn stop(&mut self, index: usize) -> Option<Box<Running<W::Service>>> {
        let (machine, mut rng) = (&mut self.machines[index], self.rng.fork());
        let running = machine.running.take()?;
        (machine.steps_until_crash, machine.is_ending) = (None, false);
        machine.incarnation += 1;
        machine.disk.crash(|_| rng.percent(50));
        self.trace.note(self.now, || format!("{index} stops"));
        Some(running)
    }

    /// Does what daemons and their operators do: starts newcomers, and stops or re-keys the replicas that have left.
    pub fn tend_machines(&mut self) {
        let chain = self.checks.chain.clone();
        let is_durable = |machine: &Machine<_>| machine.running.as_ref().is_some_and(|running| running.journal_chain == chain);
        let has_spread = self.machines.iter().any(|machine| machine.lie.is_none() && is_durable(machine));
        for index in 0..self.machines.len() {
            let machine = &self.machines[index];
            let retirement = machine.running.as_ref().and_then(|running| running.replica.retirement());
            // A replica that has missed its removal is stopped by a timeout or by hand.
            let may_leave = retirement.is_some_and(Retirement::is_complete) || (has_spread && self.rng.percent(5));
            if !machine.is_member_of(&chain) && machine.lie.is_none() && !machine.is_gone && may_leave {
                self.leave(index, &chain);
            } else if self.healed && machine.is_member_of(&chain) {
                self.give_hand_offs_if_stranded(index, &chain);
            }
        }
        for key in self.unstarted_keys(&chain) {
            let has_liar = self.machines.iter().any(|machine| machine.lie.is_some() && machine.is_member_of(&chain));
            // An earlier epoch that lists the key may have had a liar of its own.
            let is_new = chain.head().previous().is_some_and(|before| before.replica_with(replica_key(key).public()).is_none());
            let lie = (!has_liar && is_new && self.rng.percent(40)).then(|| W::draw_lie(&mut self.rng));
            self.machines.push(Machine::new(key, lie, &chain, &mut self.rng));
            let delay = self.rng.micros(0, 500_000);
            self.schedule(delay, Event::Start { machine: self.machines.len() - 1 });
        }
    }

    /// The ids of the members' keys that no machine has.
    fn unstarted_keys(&self, chain: &Chain) -> Vec<u32> {
        let is_held = |key| {
            self.machines.iter().any(|one| one.key == key || one.next_secret.as_ref().is_some_and(|next| next.public() == key))
        };
        let is_unstarted = |key: PublicKey| chain.head().replica_with(key).is_some() && !is_held(key);
        (FIRST_NEW_KEY..self.next_key).filter(|id| is_unstarted(replica_key(*id).public())).collect()
    }

    fn leave(&mut self, index: usize, chain: &Chain) {
        self.stop(index);
        let machine = &mut self.machines[index];
        let Some(next) = machine.next_key_in(chain).cloned() else { return machine.is_gone = true };
        (machine.key, machine.secret, machine.next_secret, machine.given) = (next.public(), next, None, chain.clone());
        self.checks.reached.insert(Situation::KeysRotated);
        self.start(index);
    }

    /// Gives a replica the hand-offs as a file, but only if it knows no correct member that could send them.
    fn give_hand_offs_if_stranded(&mut self, index: usize, chain: &Chain) {
        let (now, own) = (self.clocks(index), self.machines[index].key);
        let Some(known) = self.machines[index].running.as_ref().map(|running| running.replica.chain().clone()) else { return };
        if !self.knows_correct_member(&known, Some(own))
            && let Some(running) = &mut self.machines[index].running
        {
            running.replica.handle_hand_offs(now, chain.hand_offs());
            self.drain_effects(index);
        }
    }

    /// Whether the newest epoch of `known` shares a correct replica, other than `own`, with the current one.
    pub fn knows_correct_member(&self, known: &Chain, own: Option<PublicKey>) -> bool {
        let is_shared = |machine: &Machine<_>| machine.is_member_of(known) && machine.is_member_of(&self.checks.chain);
        self.machines.iter().any(|machine| machine.lie.is_none() && Some(machine.key) != own && is_shared(machine))
    }

    pub fn wake(&mut self, index: usize) {
        let now = self.clocks(index);
        let Some(running) = &mut self.machines[index].running else { return };
        if running.replica.poll_timeout().is_some_and(|deadline| deadline <= now.monotonic) {
            running.replica.handle_timeout(now);
        }
        let effects = running.execution.handle_timeout(now.monotonic);
        self.execution_effects(index, effects);
        self.report_clock(index);
        self.drain_effects(index);
    }

    /// Counts one step towards an armed crash. Returns the replica if it is still running.
    fn step_of(&mut self, index: usize) -> Option<&mut Running<W::Service>> {
        match &mut self.machines[index].steps_until_crash {
            Some(0) => self.crash(index),
            Some(left) => *left -= 1,
            None => {}
        }
        self.machines[index].running.as_deref_mut()
    }
}
