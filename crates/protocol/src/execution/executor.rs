//! The executor: runs ordered batches on the service, takes checkpoints, and serves and installs states.

mod access;
mod clients;
mod clock;
mod epochs;
mod groups;
mod organisation;
mod policy_clients;
mod reads;
mod rounds;
mod withdrawals;

use super::checkpoints::Checkpoints;
use super::client_chunk::ClientTableError;
use super::client_entry::{CLIENT_CHUNKS, Remembered, size_of_results};
use super::client_table::{ClientTable, Decision};
use super::cluster_state::ClusterState;
use super::frozen::FrozenState;
use super::installed::{InstalledState, Part};
use super::merkle::MerkleTree;
use super::server::Server;
use super::service_setup::{configure, set_first_policy};
use super::window::RequestWindow;
use crate::service::{
    AccessControl, Capabilities, Capability, ClockReading, Context, OnDisk, Quota, RestoreError, Service, Snapshot, Usage,
    read_chunk,
};
use pbft_chunkmap::{Chunk, Error as StorageError};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{
    Batch, Blobs, Chain, CheckpointState, ClientEntry, ClientId, ClientQuestion, ClientRole, ClientStatus, Domain, Epoch,
    FetchState, Genesis, Outcome, Reply, Request, RequestState, SequenceNumber, Signed, StableCertificate, StateReply, Timestamp,
    Verified, View,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The maximum size of the results in one batch's replies, so that small requests with large results cannot exhaust memory.
/// Replies beyond it are omitted: the client retransmits and is answered from the client table.
const MAX_REPLY_BYTES: usize = 64 << 20;
/// Replies up to this size are never omitted, so one client's large results cannot hold back another's write confirmation.
const SMALL_REPLY_BYTES: usize = 1 << 10;

/// The number of steps per checkpoint interval in which changed chunks are hashed in advance. A checkpoint then pauses execution
/// for the changes of about two steps, instead of the whole interval.
const HASHING_STEPS: u64 = 16;

/// The maximum number of chunks hashed per step. It limits wasted work when most chunks change again before the checkpoint.
const MAX_HASHED_AHEAD: usize = 128;

/// Runs ordered batches in sequence (R7), and keeps the checkpointed states that peers may fetch.
///
/// Start with [`new`](Self::new) or [`restore`](Self::restore). Call [`execute`](Self::execute) for every ordered batch and
/// [`stable`](Self::stable) for every stable certificate. [`answer`](Self::answer), [`request_state`](Self::request_state) and
/// [`serve`](Self::serve) may be called at any time. A replica that is too far behind fetches a state with a
/// [`Transfer`](super::Transfer) and calls [`install`](Self::install).
pub struct BatchExecutor<S> {
    /// The domain of requests.
    domain: Domain,
    /// The genesis, as amended by the changes in effect.
    genesis: Arc<Genesis>,
    cluster: ClusterState,
    /// The epoch that orders the batches. It is ahead of the state's while a newer state is being fetched.
    entered: Epoch,
    service: S,
    service_tree: MerkleTree,
    /// The service's chunks that have changed and are not hashed yet.
    unhashed: BTreeSet<u32>,
    clients: ClientTable,
    /// Whether an operator changed the clients since the last call of [`clients_changed`](Self::clients_changed).
    clients_changed: bool,
    clients_tree: MerkleTree,
    executed: SequenceNumber,
    /// The agreed time of the last executed batch (R3).
    time: u64,
    /// The state at the last checkpoint.
    local: FrozenState,
    checkpoints: Checkpoints,
    server: Server,
    last_purge: Option<SequenceNumber>,
}

/// A committed batch, ready for execution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ordered {
    /// The view to report in the replies.
    pub view: View,
    /// The sequence number of the batch.
    pub sequence: SequenceNumber,
    /// The batch, or `None` for the null request.
    pub body: Option<Verified<Batch>>,
}

/// The result of executing a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    /// The sequence number of the batch.
    pub sequence: SequenceNumber,
    /// The replies, in request order. Those with large results are omitted once the batch's results exceed 64 MiB.
    pub replies: Vec<Reply>,
    /// The state digest for a CHECKPOINT message, if this sequence number is a checkpoint (R9).
    pub checkpoint: Option<Digest>,
}

/// The batch is not the next in sequence, and was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot execute sequence number {asked}: the next one is {expected}")]
pub struct OutOfOrder {
    /// The batch's sequence number.
    pub(crate) asked: SequenceNumber,
    /// The next sequence number to execute.
    pub(crate) expected: SequenceNumber,
}

/// The reason why a state was not installed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InstallError {
    /// The state is not newer than the executor's, which is unchanged.
    #[error("the state is at sequence number {offered}, but this replica has already executed {executed}")]
    NotNewer {
        /// The state's sequence number.
        offered: SequenceNumber,
        /// The last executed sequence number.
        executed: SequenceNumber,
    },
    /// The state belongs to another cluster or epoch. The executor is unchanged.
    #[error("the state belongs to another cluster or configuration")]
    OtherConfiguration,
    /// The client table cannot be decoded. The executor is unchanged.
    #[error(transparent)]
    Clients(#[from] ClientTableError),
    /// The service rejected its chunks and may be partly restored. The executor must not be used again.
    #[error(transparent)]
    Service(#[from] RestoreError),
    /// The restored service has a different number of chunks than it was given. The executor must not be used again.
    #[error("the service was restored from {expected} chunks and now has {found}: it is not the service that wrote them")]
    NotRestored {
        /// The number of chunks that it was given.
        expected: usize,
        /// The number of chunks that it has.
        found: u32,
    },
}

impl<S: Service> BatchExecutor<S> {
    /// Starts at the genesis state. `service` must be in its initial state.
    pub fn new(genesis: Arc<Genesis>, mut service: S) -> Self {
        let cluster = ClusterState::new(&Chain::new(genesis.clone()));
        let domain = *cluster.configuration().domain();
        let mut clients = ClientTable::new(&genesis);
        configure(&mut service, cluster.configuration());
        set_first_policy(&mut service, &genesis);
        clients.follow_policy(service.as_access_control().and_then(AccessControl::policy));
        let (service_snapshot, clients_snapshot) = (service.snapshot(), clients.snapshot());
        // Discard earlier changes: the trees are built from all chunks.
        service.changed_chunks();
        let mut service_tree = MerkleTree::of_snapshot(&*service_snapshot);
        let mut clients_tree = MerkleTree::of_snapshot(&*clients_snapshot);
        let state = CheckpointState {
            sequence: SequenceNumber::GENESIS,
            epoch: domain.epoch,
            configuration: domain.cluster,
            service_root: service_tree.root(),
            clients_root: clients_tree.root(),
            time: 0,
        };
        let local = frozen(state, service_snapshot, &service_tree, clients_snapshot, &clients_tree);
        let checkpoints = Checkpoints::new(&genesis.parameters);
        let server = Server::new(&genesis);
        let executed = SequenceNumber::GENESIS;
        Self {
            domain,
            genesis,
            cluster,
            entered: domain.epoch,
            service,
            service_tree,
            unhashed: BTreeSet::new(),
            clients,
            clients_changed: false,
            clients_tree,
            executed,
            time: 0,
            local,
            checkpoints,
            server,
            last_purge: None,
        }
    }

    /// Starts from a saved snapshot.
    pub fn restore(genesis: Arc<Genesis>, service: S, saved: InstalledState) -> Result<Self, InstallError> {
        let mut executor = Self::new(genesis, service);
        executor.install(saved)?;
        Ok(executor)
    }

    /// Runs the next batch. Any other sequence number is refused without effect (R7), as is one beyond the end of the epoch.
    pub fn execute(&mut self, ordered: &Ordered) -> Result<Executed, OutOfOrder> {
        let expected = self.executed.next();
        if ordered.sequence != expected || expected == self.executed || self.has_ended_epoch() {
            return Err(OutOfOrder { asked: ordered.sequence, expected });
        }
        let replies = ordered.body.as_ref().map(|batch| self.execute_batch(ordered, batch)).unwrap_or_default();
        self.executed = ordered.sequence;
        let interval = self.genesis.parameters.checkpoint_interval;
        let is_due = |interval: u64| ordered.sequence.0.checked_rem(interval) == Some(0);
        let checkpoint = is_due(interval).then(|| self.freeze());
        if checkpoint.is_none() && is_due(interval.div_ceil(HASHING_STEPS)) {
            self.hash_ahead();
        }
        Ok(Executed { sequence: ordered.sequence, replies, checkpoint })
    }

    fn execute_batch(&mut self, ordered: &Ordered, batch: &Batch) -> Vec<Reply> {
        self.time = batch.time().max(self.time.saturating_add(1));
        if let Some(clock) = self.service.as_clock_mut() {
            clock.observe_clock(ClockReading::Proposal { sequence: ordered.sequence, clock: batch.time(), agreed: self.time });
        }
        let mut budget = MAX_REPLY_BYTES;
        let mut replies = Vec::with_capacity(batch.requests().len());
        let mut add_if_it_fits = |reply: Reply| {
            let size = if let Outcome::Executed(results) = &reply.outcome { size_of_results(results) } else { 0 };
            if size <= budget.max(SMALL_REPLY_BYTES) {
                budget = budget.saturating_sub(size);
                replies.push(reply);
            }
        };
        let mut grouped = VecDeque::new();
        for (index, request) in (0_u32..).zip(batch.requests()) {
            if grouped.is_empty() {
                grouped = self.run_group(ordered.sequence, batch.requests().get(index as usize..).unwrap_or_default());
            }
            if let Some(reply) = self.execute_request(ordered, index, request, grouped.pop_front()) {
                add_if_it_fits(reply);
            }
        }
        for reply in self.finish_queued(ordered, batch.requests().len()) {
            add_if_it_fits(reply);
        }
        replies
    }

    /// `grouped` has the results of a request that has already run in a group. A queued request has no reply yet.
    fn execute_request(
        &mut self,
        ordered: &Ordered,
        index: u32,
        request: &Signed<Request>,
        grouped: Option<Blobs>,
    ) -> Option<Reply> {
        let Request { client, timestamp, .. } = **request;
        if self.is_queued(client, timestamp) {
            return None;
        }
        let digest = request.digest(&self.domain);
        self.admit_reporter(client);
        let (sequence, outcome) = match self.clients.decide(client, timestamp, &digest) {
            Decision::Remembered(remembered) => (remembered.sequence, remembered.outcome()),
            Decision::Refused(refusal) => (ordered.sequence, Outcome::Refused(refusal)),
            Decision::Execute => {
                let is_report = self.clients.is_replica(client);
                let may_run = !is_report && self.may_run(request);
                let had_changed = std::mem::take(&mut self.clients_changed);
                let results = match grouped {
                    Some(results) => Some(results),
                    None if may_run => self.run(ordered.sequence, request, digest),
                    None => Some(Remembered::refused()),
                };
                if self.clients_changed {
                    self.cancel_revoked_calls();
                }
                self.clients_changed |= had_changed;
                let executed = Remembered { request: digest, sequence: ordered.sequence, index, results };
                let outcome = executed.results.is_some().then(|| executed.outcome());
                self.clients.remember(client, timestamp, executed);
                if let Some(is_purged) = self.service.as_access_control_mut().and_then(AccessControl::take_purged_results) {
                    self.clients.evict_matching(&is_purged);
                    self.last_purge = Some(ordered.sequence);
                }
                if is_report {
                    self.handle_clock_report(request);
                    self.handle_round_report(request);
                }
                (ordered.sequence, outcome?)
            }
        };
        Some(Reply {
            epoch: self.configuration().epoch(),
            view: ordered.view,
            client,
            timestamp,
            request: digest,
            sequence,
            outcome,
        })
    }

    /// Whether the client's role allows all operations of a request (R8).
    fn may_run(&self, request: &Request) -> bool {
        let reads = matches!(self.clients.status(request.client), Some(ClientStatus::Client { role: ClientRole::Read, .. }));
        !reads || request.operations.each().all(|operation| self.is_read(operation))
    }

    /// Runs a request's operations, whose results share the service's size limit. An operator's operations manage clients or read
    /// the policy. Returns `None` if the service has queued the request.
    fn run(&mut self, sequence: SequenceNumber, request: &Request, digest: Digest) -> Option<Blobs> {
        let is_operator = matches!(self.clients.status(request.client), Some(ClientStatus::Operator { .. }));
        if let Some(result) = self.run_cluster_operation(sequence, request, is_operator) {
            return Some(Blobs::new(&[result]));
        }
        if !is_operator && self.queue(request, digest) {
            return None;
        }
        if let Some(on_disk) = self.service.as_on_disk() {
            on_disk.prefetch(request.client, &request.operations);
        }
        let mut budget = self.genesis.service.max_result_bytes;
        let mut results = Vec::with_capacity(request.operations.len());
        for operation in request.operations.each() {
            let mut result = if is_operator && !self.is_for_service(operation) {
                self.manage_clients(request.client, operation, budget).encode()
            } else {
                let context = Context { client: request.client, time: self.time, sequence, max_result_bytes: budget };
                self.run_operation(&context, operation)
            };
            // A service that exceeds the limit does so at every replica, so truncating is deterministic.
            result.truncate(budget);
            budget = budget.saturating_sub(result.len());
            results.push(result);
        }
        Some(Blobs::new(&results))
    }

    /// Hashes chunks that did not change during the last step, to shorten the pause at the next checkpoint.
    fn hash_ahead(&mut self) {
        let changed = self.service.changed_chunks().into_iter().collect();
        let idle: Vec<u32> = self.unhashed.difference(&changed).take(MAX_HASHED_AHEAD).copied().collect();
        if !idle.is_empty() {
            self.service_tree.update(&*self.service.snapshot(), &idle);
            self.unhashed.retain(|chunk| idle.binary_search(chunk).is_err());
        }
        self.unhashed.extend(changed);
    }

    /// Takes a checkpoint and returns its digest. The cost is proportional to the changes since the previous one.
    fn freeze(&mut self) -> Digest {
        let (service, clients) = (self.service.snapshot(), self.cluster.snapshot(&self.clients));
        let mut changed = std::mem::take(&mut self.unhashed);
        changed.extend(self.service.changed_chunks());
        self.service_tree.update(&*service, &changed.into_iter().collect::<Vec<_>>());
        self.clients_tree.update(&*clients, &self.clients.changed_chunks());
        self.clients_tree.update(&*clients, self.cluster.changed_chunk().as_slice());
        let state = CheckpointState {
            sequence: self.executed,
            epoch: self.configuration().epoch(),
            configuration: self.cluster.digest(),
            service_root: self.service_tree.root(),
            clients_root: self.clients_tree.root(),
            time: self.time,
        };
        let digest = state.digest();
        self.local = frozen(state, service, &self.service_tree, clients, &self.clients_tree);
        self.checkpoints.insert(self.local.clone());
        digest
    }

    /// Records a stable certificate, which may be ahead of execution. The two newest stable states stay servable (R9).
    pub fn stable(&mut self, certificate: Verified<StableCertificate>) {
        self.checkpoints.stable(certificate.into_inner());
    }

    /// Installs a newer state: the service, client table, time and sequence number together (R14).
    ///
    /// After [`InstallError::Service`] or [`InstallError::NotRestored`], the executor must not be used again.
    pub fn install(&mut self, installed: InstalledState) -> Result<(), InstallError> {
        let InstalledState { certificate, state, service, clients } = installed;
        if state.sequence <= self.executed {
            return Err(InstallError::NotNewer { offered: state.sequence, executed: self.executed });
        }
        let client_chunks =
            (0..).zip(clients.chunks).map(|(index, chunk)| read_chunk(index, chunk)).collect::<Result<Vec<_>, _>>()?;
        let (table, rest) = client_chunks.split_at(client_chunks.len().min(CLIENT_CHUNKS as usize));
        let cluster = self.cluster.restored(rest.first()).ok_or(InstallError::OtherConfiguration)?;
        if (state.configuration, state.epoch) != (cluster.digest(), cluster.configuration().epoch()) {
            return Err(InstallError::OtherConfiguration);
        }
        let table = ClientTable::restore(&self.genesis, table)?;
        let Part { chunks, leaves } = service;
        self.service.restore_chunks(chunks)?;
        let snapshot = self.service.snapshot();
        if usize::try_from(snapshot.chunk_count()) != Ok(leaves.len()) {
            return Err(InstallError::NotRestored { expected: leaves.len(), found: snapshot.chunk_count() });
        }
        // The leaves were checked against the certificate, so nothing is hashed again.
        self.service_tree = MerkleTree::new(leaves);
        self.unhashed.clear();
        self.clients_tree = MerkleTree::new(clients.leaves);
        self.clients = table;
        self.cluster = cluster;
        (self.executed, self.time) = (state.sequence, state.time);
        self.local = frozen(state, snapshot, &self.service_tree, self.cluster.snapshot(&self.clients), &self.clients_tree);
        self.checkpoints.insert(self.local.clone());
        self.stable(certificate);
        self.adopt_configuration();
        self.clients.follow_policy(self.policy());
        self.enter_epoch(self.configuration().epoch());
        Ok(())
    }

    /// Ends execution and returns the service in its current state.
    pub fn into_service(self) -> S {
        self.service
    }

    /// The last executed sequence number.
    pub const fn executed(&self) -> SequenceNumber {
        self.executed
    }

    /// The last batch that this executor has run in which the service erased data. Older files still hold that data (R39).
    pub const fn last_purge(&self) -> Option<SequenceNumber> {
        self.last_purge
    }

    /// Whether the service is able to [erase data](AccessControl::take_purged_results). A program's store is not.
    pub fn can_purge(&self) -> bool {
        self.service.has(Capability::AccessControl) && !self.service.has(Capability::Rounds)
    }

    /// The executed timestamps of every authorised client, from which agreement detects duplicates (R8).
    pub fn windows(&self) -> BTreeMap<ClientId, RequestWindow> {
        let may_submit = |client: &ClientId| !self.clients.is_replica(*client) || self.is_reporter(*client);
        self.reporter_windows().chain(self.clients.windows().into_iter().filter(|(client, _)| may_submit(client))).collect()
    }

    /// Whether the authorised clients may have changed since the last call.
    pub const fn clients_changed(&mut self) -> bool {
        std::mem::replace(&mut self.clients_changed, false)
    }

    /// The authorised clients, each with the transport key that authenticates its connections.
    pub fn authorised(&self) -> BTreeMap<ClientId, PublicKey> {
        self.clients().filter_map(|(client, status)| Some((client, status.transport_key()?))).collect()
    }

    /// All clients and operators, revoked ones too.
    pub fn clients(&self) -> impl Iterator<Item = (ClientId, ClientStatus)> {
        self.clients.entries().map(|(client, entry)| (*client, entry.status))
    }

    /// The service's [failure](OnDisk::storage_failure) to read its state. Check it after each [`execute`](Self::execute): if there
    /// is one, discard the batch's output and do not use the executor again.
    pub fn storage_failure(&self) -> Option<StorageError> {
        self.service.as_on_disk().and_then(OnDisk::storage_failure)
    }

    /// Whether the holder of the transport key `peer` may ask a question. Operators may not read the service's data (R26).
    pub fn may_query(&self, peer: PublicKey, question: &[u8]) -> bool {
        let has_key = |operator: &ClientEntry| {
            self.clients.status(operator.signing_key).and_then(|status| status.transport_key()) == Some(peer)
        };
        !self.genesis.operators.iter().any(has_key)
            || self.service.as_queries().is_some_and(|queries| queries.is_open_to_operators(question))
            || ClientQuestion::decode(question).is_some()
    }

    /// The service's [total of costly work](Quota::extra_replay_bytes).
    #[doc(hidden)]
    pub fn extra_replay_bytes(&self) -> u64 {
        self.service.as_quota().map_or(0, Quota::extra_replay_bytes)
    }

    /// The size of the service's state, if the service accounts for it.
    pub fn usage(&self) -> Option<Usage> {
        self.service.as_quota().and_then(Quota::usage)
    }

    /// The number of entries that the service has [yet to migrate](OnDisk::unmigrated_entries).
    pub fn unmigrated_entries(&self) -> u64 {
        self.service.as_on_disk().map_or(0, OnDisk::unmigrated_entries)
    }

    /// The cached reply to an executed request (R2).
    pub fn answer(&self, client: ClientId, timestamp: Timestamp, view: View) -> Option<Reply> {
        let remembered = self.clients.remembered(client, timestamp).filter(|_| !self.is_queued(client, timestamp))?;
        Some(Reply {
            epoch: self.configuration().epoch(),
            view,
            client,
            timestamp,
            request: remembered.request,
            sequence: remembered.sequence,
            outcome: remembered.outcome(),
        })
    }

    /// The status of a request at this replica.
    pub fn request_state(&self, client: ClientId, timestamp: Timestamp) -> RequestState {
        if self.is_queued(client, timestamp) { RequestState::NotExecuted } else { self.clients.request_state(client, timestamp) }
    }

    /// The timestamp above which a client should continue after `TooOld` (R8).
    pub fn timestamp_floor(&self, client: ClientId) -> Timestamp {
        self.clients.timestamp_floor(client)
    }

    /// Keeps these servable states even when newer ones become stable. Replaces the previous set.
    pub fn pin(&mut self, pinned: BTreeSet<SequenceNumber>) {
        self.checkpoints.pin(pinned);
    }

    /// Drops the servable states other than the newest and the pinned ones, and with them any deleted data that they hold.
    pub fn release_older_states(&mut self) {
        self.checkpoints.release_older();
    }

    /// The sequence numbers of the servable states, ascending: the two newest stable ones and those that are pinned.
    pub fn servable(&self) -> Vec<SequenceNumber> {
        self.checkpoints.servable().map(|(frozen, _)| frozen.state.sequence).collect()
    }

    /// A stable state with its certificate, for saving.
    pub fn frozen(&self, sequence: SequenceNumber) -> Option<(FrozenState, StableCertificate)> {
        self.checkpoints.get(sequence).map(|(frozen, certificate)| (frozen.clone(), certificate.clone()))
    }

    /// The state at `sequence` and its certificate if their digests differ, for diagnosing a divergence (R9).
    pub fn diverged(&self, sequence: SequenceNumber) -> Option<(FrozenState, StableCertificate)> {
        self.checkpoints.diverged(sequence).map(|(frozen, certificate)| (frozen.clone(), certificate.clone()))
    }

    /// The state at the last local checkpoint, stable or not. A [`Transfer`](super::Transfer) does not fetch the chunks in it.
    pub fn local(&self) -> FrozenState {
        self.local.clone()
    }

    /// The bytes of chunks that the last [`serve`](Self::serve) serialised, whether or not they were sent.
    pub const fn made_bytes(&self) -> usize {
        self.server.serialised_bytes
    }

    /// Answers a peer's request for a chunk file, which the caller supplies if it has it (R14).
    #[doc(hidden)]
    pub fn serve_file(&mut self, digest: Digest, offset: u64, file: Option<Chunk>) -> StateReply {
        self.server.answer_file(digest, offset, file)
    }

    /// Answers a peer's state transfer request (R14). It may be called at any time.
    pub fn serve(&mut self, request: &FetchState) -> StateReply {
        let sequence = request.sequence();
        self.server.serialised_bytes = 0;
        match self.checkpoints.get(sequence) {
            Some((frozen, _)) => self.server.answer(frozen, request),
            None => {
                let newest = self.checkpoints.servable().next_back().map(|(frozen, _)| frozen.state.sequence);
                StateReply::Gone { sequence, newest: newest.unwrap_or(SequenceNumber::GENESIS) }
            }
        }
    }
}

fn frozen(
    state: CheckpointState,
    service: Arc<dyn Snapshot>,
    service_tree: &MerkleTree,
    clients: Arc<dyn Snapshot>,
    clients_tree: &MerkleTree,
) -> FrozenState {
    FrozenState {
        state,
        service,
        service_leaves: Arc::new(service_tree.leaves().to_vec()),
        clients,
        clients_leaves: Arc::new(clients_tree.leaves().to_vec()),
    }
}
