//! The lagging replica under test, driven step by step in place of the daemon's threads.

use super::disk::SharedDisk;
use super::source::{BEFORE, Chunks, Source, TARGET, identity};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::*;
use pbft_protocol::Now;
use pbft_protocol::agreement::{Config, Limits, Replica, Timing, verify_records};
use pbft_replica::*;
use pbft_storage::Snapshots;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The disk failed, or the test ended the process.
#[derive(Debug, PartialEq, Eq)]
pub struct Died;

pub struct Node {
    replica: Replica,
    writer: JournalWriter<SharedDisk>,
    execution: ExecutionStage<Chunks, SharedDisk>,
    snapshots: Snapshots<SharedDisk>,
    commands: VecDeque<ExecutorCommand>,
    now: Duration,
    recovered: Digest,
    saved: bool,
    /// The clients that may connect.
    pub authorised: BTreeMap<ClientId, PublicKey>,
    pub dies_before_saving: bool,
    pub dies_after_chunks: Option<usize>,
    pub chunks_fetched: usize,
    /// If set, this full disk gets free space after the transfer has waited five times.
    pub full_disk: Option<SharedDisk>,
    pub waits: u32,
}

impl Node {
    pub fn start(source: &Source, disk: &SharedDisk) -> Self {
        Self::try_start(source, disk).unwrap()
    }

    /// Recovers the replica from `disk` and replays its journal.
    pub fn try_start(source: &Source, disk: &SharedDisk) -> Result<Self, Died> {
        let authenticator = source.authenticator.clone();
        let config = Config { authenticator, timing: Timing::default(), limits: Limits::default() };
        let now = Now { monotonic: Duration::from_secs(1), wall: 1 };
        let disks = (disk.clone(), disk.clone(), disk.clone());
        let recovered =
            recover(disks, &identity(), Chunks::default(), config, source.signer(), now, verify_records).map_err(|_| Died)?;
        let others = (0..3).map(ReplicaId).collect();
        let state = recovered.executor.local().state.digest();
        let authorised = recovered.executor.authorised();
        let mut node = Self {
            replica: recovered.replica,
            writer: JournalWriter::new(recovered.journal),
            execution: ExecutionStage::new(recovered.executor, others, recovered.fetched, 32 << 20),
            snapshots: recovered.snapshots,
            commands: VecDeque::new(),
            now: now.monotonic,
            recovered: state,
            saved: false,
            authorised,
            dies_before_saving: false,
            dies_after_chunks: None,
            chunks_fetched: 0,
            full_disk: None,
            waits: 0,
        };
        // Replay the journal before contacting any peer.
        node.settle(None)?;
        node.receive_recovery_responses(source);
        node.settle(None)?;
        Ok(node)
    }

    /// Delivers recovery responses in which the peers report no earlier votes of this replica (R16).
    fn receive_recovery_responses(&mut self, source: &Source) {
        let asked = self.replica.status().asks.unwrap();
        for from in 0..3 {
            self.receive(source, from, Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() })));
        }
    }

    pub fn executed(&self) -> SequenceNumber {
        self.execution.executed()
    }

    /// The clients whose requests the agreement core accepts.
    pub fn clients(&self) -> Vec<ClientId> {
        self.replica.windows().keys().copied().collect()
    }

    /// The state digest at the replica's last checkpoint.
    pub fn state_digest(&self) -> Digest {
        self.recovered
    }

    /// Executes the batches up to `BEFORE`.
    pub fn execute_before(&mut self, source: &Source) -> Result<(), Died> {
        for number in 1..=BEFORE.0 {
            self.receive(source, 0, source.committed(SequenceNumber(number)));
            self.settle(None)?;
        }
        Ok(())
    }

    /// Announces the checkpoint `TARGET`, then runs until its snapshot is durable and the journal is compacted.
    pub fn catch_up(&mut self, source: &mut Source) -> Result<(), Died> {
        if self.executed() == TARGET {
            return self.settle(Some(source));
        }
        self.receive(source, 0, Message::Stable((*source.stable).clone()));
        for from in [0, 1] {
            let status = Status {
                view: View(0),
                active: true,
                low_watermark: TARGET,
                executed: TARGET,
                oldest_served: TARGET.next(),
                prepared: vec![],
                committed: vec![],
                asks: None,
                votes: true,
            };
            self.receive(source, from, Message::Status(status));
        }
        for _ in 0..1000 {
            self.settle(Some(source))?;
            if self.saved {
                return Ok(());
            }
            self.now = self.replica.poll_timeout().into_iter().chain(self.execution.poll_timeout()).min().unwrap().max(self.now);
            self.replica.handle_timeout(self.time());
            let effects = self.execution.handle_timeout(self.now).map_err(|_| Died)?;
            if let (true, Some(disk)) = (self.execution.waits_for_space(), &self.full_disk) {
                self.waits += 1;
                if self.waits == 5 {
                    disk.set_free_space(None);
                }
            }
            self.apply_effects(effects, Some(source))?;
        }
        panic!("the state is not fetched");
    }

    /// Runs a transfer to its end and returns the number of chunks fetched.
    pub fn chunks_to_fetch(&mut self, source: &mut Source) -> usize {
        self.catch_up(source).unwrap();
        self.chunks_fetched
    }

    /// Requests the client's first reply `times` times at once, and returns the number of replies sent.
    pub fn resent_replies(&mut self, client: ClientId, times: usize) -> usize {
        let answered = |command| match self.execution.handle(self.now, command).unwrap().as_slice() {
            [ExecutionEffect::Reply(replies)] => replies.len(),
            other => panic!("{other:?}"),
        };
        (0..times).map(|_| ExecutorCommand::Answer { client, timestamp: Timestamp(1), view: View(0) }).map(answered).sum()
    }

    fn time(&self) -> Now {
        Now { monotonic: self.now, wall: 1 }
    }

    fn receive(&mut self, source: &Source, from: u32, message: Message) {
        let verified = source.authenticator.verify_message(ReplicaId(from), message).unwrap();
        // After a restart the replica may reject the message as a duplicate.
        let _ = self.replica.handle_message(self.time(), ReplicaId(from), verified);
    }

    /// Processes effects and commands until none are left. `source`, if given, answers state requests.
    fn settle(&mut self, mut source: Option<&mut Source>) -> Result<(), Died> {
        loop {
            let effects = self.replica.poll_effects();
            if effects.is_empty() && self.commands.is_empty() {
                return Ok(());
            }
            let (immediate, rest) = effects.split();
            self.commands.extend(immediate.iter().filter_map(|action| executor_command(action, View(0))));
            if !rest.is_empty() {
                self.writer.push(rest);
                while let Some(group) = self.writer.next_group() {
                    let (_, position) = self.writer.write(group).map_err(|_| Died)?;
                    self.replica.handle_durable(self.time(), position);
                }
            }
            if let Some(command) = self.commands.pop_front() {
                let effects = self.execution.handle(self.now, command).map_err(|_| Died)?;
                self.apply_effects(effects, source.as_deref_mut())?;
            }
        }
    }

    fn apply_effects(&mut self, effects: Vec<ExecutionEffect>, mut source: Option<&mut Source>) -> Result<(), Died> {
        let time = self.time();
        for effect in effects {
            match effect {
                ExecutionEffect::Tell(event) => event.deliver(&mut self.replica, time),
                ExecutionEffect::Send(from, Message::FetchState(question)) => {
                    let Some(source) = source.as_deref_mut() else { continue };
                    let reply = source.executor.serve(&question);
                    let pieces = if let StateReply::Chunks { pieces, .. } = &reply { pieces.len() } else { 0 };
                    if self.dies_after_chunks.is_some_and(|limit| self.chunks_fetched + pieces > limit) {
                        return Err(Died);
                    }
                    self.chunks_fetched += pieces;
                    let command = ExecutorCommand::State { from, reply: Box::new(reply) };
                    let effects = self.execution.handle(self.now, command).map_err(|_| Died)?;
                    self.apply_effects(effects, Some(source))?;
                }
                ExecutionEffect::Save { state, certificate, installed } => {
                    if self.dies_before_saving {
                        return Err(Died);
                    }
                    assert!(installed || state.state.sequence < TARGET || self.recovered == state.state.digest());
                    self.recovered = state.state.digest();
                    FromExecutor::SnapshotStarted(certificate.sequence).deliver(&mut self.replica, time);
                    // Compaction begins before the snapshot is written and finishes after it.
                    self.settle(source.as_deref_mut())?;
                    save_snapshot(&mut self.snapshots, &state, &certificate, &[]).map_err(|_| Died)?;
                    FromExecutor::Snapshot(certificate.sequence).deliver(&mut self.replica, time);
                    self.commands.push_back(ExecutorCommand::Saved(certificate.sequence));
                    self.saved = true;
                    self.settle(source.as_deref_mut())?;
                }
                ExecutionEffect::Poisoned { peer, what } => panic!("{peer} is correct but was blamed for: {what}"),
                ExecutionEffect::Diverged { .. } => panic!("the state must match its certificate"),
                ExecutionEffect::Authorise(clients) => self.authorised = clients,
                ExecutionEffect::Send(..) | ExecutionEffect::Reply(_) => {}
            }
        }
        Ok(())
    }
}
