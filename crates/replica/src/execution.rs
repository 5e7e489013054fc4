//! The execution stage: runs committed batches, and fetches, installs and serves state transfers (R14).
//!
//! [`ExecutionStage`] takes [`ExecutorCommand`]s and returns [`ExecutionEffect`]s for its caller to carry out.

mod clock;
mod epochs;
mod messages;
mod repair;
mod rounds;
mod state;
mod storage;

pub use messages::{EpochNotice, ExecutionEffect, ExecutionError, ExecutorCommand, FromExecutor, RunnerEffects, executor_command};

use crate::reply_limiter::ReplyLimiter;
use crate::state_server::StateServer;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{
    ClientId, Message, ReplicaId, RequestState, Revisions, SequenceNumber, StableCertificate, StateReply, Timestamp, Verified, View,
};
use pbft_protocol::Bandwidth;
use pbft_protocol::execution::{BatchExecutor, FileRepair, InstallError, Poison, RequestWindow, Transfer};
use pbft_protocol::service::{AccountMetrics, FetchProgress, FetchStep, Service, Usage};
use pbft_storage::{Disk, DiskError, FetchedChunks};
use state::{Announced, Reporter};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The delay before retrying a write that failed on a full disk.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

/// The executor, together with the fetching and serving sides of state transfer (R14).
pub struct ExecutionStage<S, D> {
    executor: BatchExecutor<S>,
    others: Vec<ReplicaId>,
    transfer: Option<Transfer>,
    repair: Option<FileRepair>,
    /// The target of a transfer that stopped on a full disk, and the time of the next attempt.
    postponed: Option<(Verified<StableCertificate>, Duration)>,
    /// The last attempt to store fetched chunks failed on a full disk.
    is_full: bool,
    fetched: FetchedChunks<D>,
    fetched_bytes: u64,
    /// New chunks stay in memory until this time, because the disk was full.
    writes_resume_at: Duration,
    state_server: StateServer,
    reply_limiter: ReplyLimiter,
    bandwidth: Bandwidth,
    announced: Announced,
    reporter: Option<Reporter>,
    /// The view of the last batch.
    view: View,
}

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// Wraps an executor. `others` are the peers to fetch state from, and `fetched` stores the chunks received.
    /// `bytes_per_second` limits the state served to all peers together.
    pub const fn new(executor: BatchExecutor<S>, others: Vec<ReplicaId>, fetched: FetchedChunks<D>, bytes_per_second: u64) -> Self {
        let state_server = StateServer::new(bytes_per_second);
        let reply_limiter = ReplyLimiter::new();
        Self {
            executor,
            others,
            transfer: None,
            repair: None,
            postponed: None,
            is_full: false,
            fetched,
            fetched_bytes: 0,
            writes_resume_at: Duration::ZERO,
            state_server,
            reply_limiter,
            bandwidth: Bandwidth::LAN,
            announced: Announced { ending: None, ended: None },
            reporter: None,
            view: View(0),
        }
    }

    /// Sets the bandwidth from which state transfer timeouts and the pause before repeating a large reply are computed.
    pub const fn set_min_bandwidth(&mut self, bandwidth: Bandwidth) {
        self.bandwidth = bandwidth;
    }

    /// Handles one command at monotonic time `now`. After an error the replica must stop.
    pub fn handle(&mut self, now: Duration, command: ExecutorCommand) -> Result<Vec<ExecutionEffect>, ExecutionError> {
        let mut effects = match command {
            // The epoch has ended, so whatever else it orders is void (R22).
            ExecutorCommand::Execute(_) if self.executor.has_ended_epoch() => Vec::new(),
            ExecutorCommand::Execute(ordered) => {
                self.check_versions()?;
                let executed = self.executor.execute(&ordered)?;
                self.view = ordered.view;
                self.check_storage()?;
                self.write_excess_chunks(now)?;
                executed.replies.iter().for_each(|reply| self.reply_limiter.sent(reply, now, self.bandwidth));
                let event = FromExecutor::Executed { sequence: executed.sequence, checkpoint: executed.checkpoint };
                let certified = executed.checkpoint.map(|_| self.checkpoint_effects(executed.sequence));
                let clients = self.executor.clients_changed().then(|| self.client_effects(executed.sequence));
                // Authorise first, so that a client can connect as soon as the operator sees the reply.
                let effects = [ExecutionEffect::Reply(executed.replies), ExecutionEffect::Tell(event)];
                let effects = clients.into_iter().flatten().chain(effects);
                effects.chain(certified.into_iter().flatten()).collect()
            }
            ExecutorCommand::Stable(certificate) => {
                let sequence = certificate.sequence;
                self.state_server.prune(now, &mut self.executor);
                self.reply_limiter.prune(now);
                self.executor.stable(certificate);
                self.checkpoint_effects(sequence).into_iter().chain(self.stall_effect(true)).collect()
            }
            ExecutorCommand::Transfer(target) => {
                self.start_transfer(now, target)?;
                Vec::new()
            }
            ExecutorCommand::Answer { client, timestamp, view } => {
                let reply = self.executor.answer(client, timestamp, view);
                let reply = reply.filter(|reply| self.reply_limiter.admit(reply, now, self.bandwidth));
                vec![ExecutionEffect::Reply(reply.into_iter().collect())]
            }
            ExecutorCommand::Fetch { from, question } => {
                self.state_server.enqueue(now, from, question, &mut self.executor);
                Vec::new()
            }
            ExecutorCommand::State { from, reply } => self.handle_state_reply(now, from, *reply)?,
            ExecutorCommand::Saved(sequence) => {
                self.fetched.forget(sequence.0)?;
                Vec::new()
            }
        };
        effects.extend(self.handle_timeout(now)?);
        Ok(effects)
    }

    /// Does the work that is due at `now`. Call it at the time given by [`poll_timeout`](Self::poll_timeout). After an error the
    /// replica must stop.
    pub fn handle_timeout(&mut self, now: Duration) -> Result<Vec<ExecutionEffect>, ExecutionError> {
        self.check_storage()?;
        let mut effects = Vec::new();
        if let Some((target, _)) = self.postponed.take_if(|(_, due)| *due <= now) {
            self.begin_transfer(now, target)?;
        }
        while let Some((peer, reply)) = self.state_server.next_reply(now, &mut self.executor, |digest| self.fetched.in_file(digest))
        {
            effects.push(ExecutionEffect::Send(peer, Message::State(reply)));
        }
        let Some(transfer) = &mut self.transfer else { return Ok(effects) };
        let was_served = transfer.is_served();
        while let Some((peer, question)) = transfer.poll(now) {
            effects.push(ExecutionEffect::Send(peer, Message::FetchState(question)));
        }
        effects.extend(self.stall_effect(was_served));
        effects.extend(self.poll_repair(now)?);
        Ok(effects)
    }

    /// Reports a transfer that peers do not serve, but only if `is_new`: it has just stalled, or a newer checkpoint is stable.
    fn stall_effect(&self, is_new: bool) -> Option<ExecutionEffect> {
        let stalled = is_new && self.transfer.as_ref().is_some_and(|transfer| !transfer.is_served());
        stalled.then_some(ExecutionEffect::Tell(FromExecutor::TransferStalled))
    }

    /// The time at which to call [`handle_timeout`](Self::handle_timeout) next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let fetches = self.transfer.as_ref().and_then(Transfer::poll_timeout);
        let postponed = self.postponed.as_ref().map(|(_, due)| *due);
        let repair = self.transfer.as_ref().and(self.repair.as_ref()).and_then(FileRepair::poll_timeout);
        fetches.into_iter().chain(repair).chain(postponed).chain(self.state_server.poll_timeout()).min()
    }

    /// Whether a state transfer is waiting for free disk space. It is retried until it succeeds.
    pub const fn waits_for_space(&self) -> bool {
        self.is_full
    }

    /// The execution state of a request on this replica.
    pub fn request_state(&self, client: ClientId, timestamp: Timestamp) -> RequestState {
        self.executor.request_state(client, timestamp)
    }

    pub(crate) const fn executor(&self) -> &BatchExecutor<S> {
        &self.executor
    }

    /// The timestamp above which a client should continue after `TooOld` (R8).
    pub fn timestamp_floor(&self, client: ClientId) -> Timestamp {
        self.executor.timestamp_floor(client)
    }

    /// The revisions that decide which proposals are stale.
    #[doc(hidden)]
    pub fn revisions(&self) -> Revisions {
        self.executor.revisions()
    }

    /// The figures of the service's accounts.
    pub fn account_metrics(&self) -> Vec<AccountMetrics> {
        self.executor.account_metrics()
    }

    /// Whether the holder of the transport key `peer` may ask a question (R26).
    pub fn may_query(&self, peer: PublicKey, question: &[u8]) -> bool {
        self.executor.may_query(peer, question)
    }

    /// The service's answer to the holder of the transport key `peer`, or `None` if it has none yet (R26, R28).
    pub fn query_from(&self, peer: PublicKey, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        self.executor.query_from(peer, question, bookmark)
    }

    /// Does one step of a fetch for the holder of the transport key `peer` (R34).
    #[doc(hidden)]
    pub fn fetch_from(&self, peer: PublicKey, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        self.executor.fetch_from(peer, question, progress)
    }

    /// Whether the service expects the work on a fetch to be short (R34).
    #[doc(hidden)]
    pub fn is_short_fetch(&self, question: &[u8]) -> bool {
        self.executor.is_short_fetch(question)
    }

    /// The service's [total of costly work](pbft_protocol::service::Quota::extra_replay_bytes).
    #[doc(hidden)]
    pub fn extra_replay_bytes(&self) -> u64 {
        self.executor.extra_replay_bytes()
    }

    /// Whether the holder of the transport key `peer` may learn about a client's requests (R28).
    pub fn may_inspect(&self, peer: PublicKey, client: ClientId) -> bool {
        self.executor.may_inspect(peer, client)
    }

    /// The account of the holder of the transport key `peer`, or `None` if there is no policy.
    pub fn account_of_peer(&self, peer: PublicKey) -> Option<u8> {
        self.executor.account_of_peer(peer)
    }

    /// The size of the service's state, if the service accounts for it.
    pub fn usage(&self) -> Option<Usage> {
        self.executor.usage()
    }

    /// Frees the older stable states that no peer is fetching. Call it while no checkpoint becomes stable, which would displace them.
    pub fn release_older_states(&mut self, now: Duration) {
        self.state_server.prune(now, &mut self.executor);
        self.executor.release_older_states();
    }

    /// The last executed sequence number.
    pub const fn executed(&self) -> SequenceNumber {
        self.executor.executed()
    }

    fn client_effects(&self, sequence: SequenceNumber) -> [ExecutionEffect; 2] {
        let event = FromExecutor::Clients { sequence, windows: self.executor.windows() };
        [ExecutionEffect::Authorise(self.executor.authorised()), ExecutionEffect::Tell(event)]
    }

    /// The window of executed requests of each authorised client.
    pub fn windows(&self) -> BTreeMap<ClientId, RequestWindow> {
        self.executor.windows()
    }

    /// The authorised clients and their transport keys.
    pub fn authorised(&self) -> BTreeMap<ClientId, PublicKey> {
        self.executor.authorised()
    }

    fn start_transfer(&mut self, now: Duration, target: Verified<StableCertificate>) -> Result<(), ExecutionError> {
        if let Some(transfer) = &mut self.transfer {
            transfer.retarget(target);
            return Ok(());
        }
        if let Some((older, _)) = &mut self.postponed {
            *older = target;
            return Ok(());
        }
        self.fetched_bytes = 0;
        self.begin_transfer(now, target)
    }

    fn begin_transfer(&mut self, now: Duration, target: Verified<StableCertificate>) -> Result<(), ExecutionError> {
        match self.fetched.open(target.sequence.0) {
            Err(error) if error.is_full() => {
                self.postpone(now, target);
                return Ok(());
            }
            opened => opened?,
        }
        let kept = self.fetched.digests().copied().collect();
        let transfer = Transfer::new(target, self.others.iter().copied(), self.executor.local(), kept);
        self.transfer.insert(transfer).set_min_bandwidth(self.bandwidth);
        self.begin_repair(now);
        Ok(())
    }

    /// Pauses the transfer on a full disk. The chunks already stored are kept, and the rest are fetched once there is space.
    fn postpone(&mut self, now: Duration, target: Verified<StableCertificate>) {
        self.is_full = true;
        self.transfer = None;
        self.postponed = Some((target, now.saturating_add(FULL_DISK_RETRY)));
    }

    fn save_effect(&self, sequence: SequenceNumber, installed: bool) -> Option<ExecutionEffect> {
        let (state, certificate) = self.executor.frozen(sequence)?;
        Some(ExecutionEffect::Save { state, certificate, installed })
    }

    /// The effects once a checkpoint is both executed and certified, in either order: save the state if it matches the
    /// certificate, or else report the divergence (R9).
    fn checkpoint_effects(&self, sequence: SequenceNumber) -> Vec<ExecutionEffect> {
        if let Some(save) = self.save_effect(sequence, false) {
            return vec![save];
        }
        let Some((state, certificate)) = self.executor.diverged(sequence) else { return Vec::new() };
        let event = ExecutionEffect::Tell(FromExecutor::Diverged(sequence));
        vec![event, ExecutionEffect::Diverged { state, certificate }]
    }

    fn handle_state_reply(
        &mut self,
        now: Duration,
        from: ReplicaId,
        reply: StateReply,
    ) -> Result<Vec<ExecutionEffect>, ExecutionError> {
        let Some(transfer) = &mut self.transfer else { return Ok(Vec::new()) };
        let was_served = transfer.is_served();
        let had_outline = transfer.needed_chunks().is_some();
        let is_file = matches!(reply, StateReply::File { .. });
        let taken = match (reply, &mut self.repair) {
            (StateReply::File { digest, piece }, Some(repair)) => repair.handle(now, from, digest, piece),
            (reply, _) => transfer.handle(now, from, reply),
        };
        let needed = transfer.needed_chunks().filter(|_| !had_outline).map(BTreeSet::from_iter);
        let target = transfer.target().clone();
        let complete = transfer.is_complete();
        let mut effects: Vec<_> = poisoned(from, taken.poison).into_iter().collect();
        match self.store_fetched(needed, &taken.chunks) {
            Err(error) if error.is_full() => {
                self.postpone(now, target);
                return Ok(effects);
            }
            stored => stored?,
        }
        if !is_file && !taken.chunks.is_empty() {
            self.defer_repair(now);
        }
        effects.extend(self.stall_effect(was_served));
        if complete {
            effects.extend(self.install()?);
        }
        Ok(effects)
    }

    /// Stores verified chunks. `needed` is given with each new outline, and makes room by giving up all other chunks.
    fn store_fetched(&mut self, needed: Option<BTreeSet<Digest>>, chunks: &[(Digest, Vec<u8>)]) -> Result<(), DiskError> {
        if let Some(needed) = needed {
            self.fetched.retain(needed)?;
        }
        for (digest, chunk) in chunks {
            self.fetched.put(*digest, chunk)?;
            self.is_full = false;
            self.fetched_bytes = self.fetched_bytes.saturating_add(chunk.len() as u64);
            if let Some(repair) = &mut self.repair {
                repair.record_stored(digest);
            }
        }
        Ok(())
    }

    /// Installs the fetched state in memory. After a crash before its snapshot is durable, the replica restarts from the previous
    /// state and reuses the stored chunks.
    fn install(&mut self) -> Result<Vec<ExecutionEffect>, ExecutionError> {
        let Some(transfer) = &mut self.transfer else { return Ok(Vec::new()) };
        let Some(installed) = transfer.finish_stored(|digest| self.fetched.get_stored(digest))? else { return Ok(Vec::new()) };
        self.transfer = None;
        self.is_full = false;
        let sequence = installed.state().sequence;
        let result = self.executor.install(installed);
        self.check_storage()?;
        match result {
            Ok(()) => {}
            Err(InstallError::NotNewer { .. }) => return Ok(vec![ExecutionEffect::Tell(FromExecutor::TransferFailed)]),
            Err(error) => return Err(ExecutionError::Install(error)),
        }
        let event = FromExecutor::Installed { sequence, windows: self.executor.windows(), fetched_bytes: self.fetched_bytes };
        let effects = [ExecutionEffect::Authorise(self.executor.authorised()), ExecutionEffect::Tell(event)];
        Ok(effects.into_iter().chain(self.save_effect(sequence, true)).collect())
    }
}

fn poisoned(peer: ReplicaId, what: Option<Poison>) -> Option<ExecutionEffect> {
    what.map(|what| ExecutionEffect::Poisoned { peer, what })
}
