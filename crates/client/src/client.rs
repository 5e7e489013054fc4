//! [`Client`], the public handle. It sends commands to the driver task and applies timeouts to the results.

pub(crate) mod call;
mod fetch;
mod fetcher;
mod membership;
mod pinned_read;
mod query;
mod read;
pub(crate) mod receipt;
mod reports;
pub(crate) mod service_query;

use crate::clock::Clock;
use crate::coalesce::Caller;
use crate::config::Lifetime;
use crate::dial_problems::{self, MissingLink, is_permanent, is_refusal};
use crate::distance::{RecentDistance, distance};
use crate::driver::{AnswerSender, Command, Driver, QueuedRequest, ReceiptOrder, Submission};
use crate::handshake::ClientHandshake;
use crate::members::Members;
use crate::query_wait::QueryWait;
use crate::reach::Reach;
use crate::{Accepted, ClientConfig, ClientError, Executed, ExternalSigner};
use fetcher::Fetcher;
use pbft_message::{
    Authenticator, Blob, Chain, ClientId, ClientMessage, ReplicaId, ReplicaMessage, Request, RequestRefusal, RequestState, Signed,
    Timestamp,
};
use pbft_network::{Channels, DialProblem, Directory, Endpoint, NetworkConfig, Routes};
use pbft_protocol::Bandwidth;
use pbft_protocol::session::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Capacity of the command channel. The driver never blocks, so the channel drains quickly.
const COMMAND_CAPACITY: usize = 1024;
/// Capacity of the inbound frame channel; the driver holds as many again while it processes them. It is small because
/// a Byzantine replica can fill it with maximum-size frames, which use memory and delay the other replicas' frames (R19).
pub(crate) const INBOUND_CAPACITY: usize = 32;
/// The most replicas that an epoch may have.
const MAX_REPLICAS: usize = 100;
/// Time before refused connections count as a failure. A replica may learn of a newly added client slightly late,
/// and a restarting replica must first replay its journal.
const REFUSAL_GRACE: Duration = Duration::from_secs(2);
/// Initial timeout before an unanswered status query is sent again.
const QUERY_RETRY: Duration = Duration::from_secs(1);
/// Time that a refused request waits for the replicas to report the timestamp floor.
const FLOOR_TIMEOUT: Duration = Duration::from_secs(2);

/// A client of a cluster. Clones are the same client; the connections are closed when the last one is dropped.
///
/// Any number of requests may be submitted concurrently. Those beyond the cluster's `requests_in_flight` limit are queued.
/// Dropping a request's future cancels the request, but it may still take effect.
#[derive(Clone)]
pub struct Client {
    id: ClientId,
    chain: watch::Receiver<Chain>,
    timeout: Duration,
    endpoint: Endpoint,
    commands: mpsc::Sender<Command>,
    reach: watch::Receiver<Reach>,
    last_query: Arc<AtomicU64>,
    clock: Arc<Clock>,
    /// The end of the last query for the timestamp floor. Locked during a query, so that requests refused together share one.
    floor_queried: Arc<Mutex<Option<Instant>>>,
    fetcher: Arc<Fetcher>,
    recent_distance: Arc<RecentDistance>,
    routes: Arc<Routes>,
    pub(crate) home: Option<Arc<Path>>,
    pub(crate) state_directory: Option<Arc<Path>>,
}

impl Client {
    /// Opens a socket and connects to all replicas in the background, reconnecting when a connection is lost.
    /// Returns immediately; requests submitted in the meantime are sent as soon as the connections are up.
    /// Must be called within a tokio runtime.
    pub fn connect(config: ClientConfig) -> Result<Self, ClientError> {
        Self::start(config, None, NetworkConfig::default(), Routes::default(), Clock::new(None), None, Lifetime::Long)
    }

    /// `stored` is a known chain, and the file in which to keep longer ones.
    pub(crate) fn start(
        config: ClientConfig,
        signer: Option<ExternalSigner>,
        network: NetworkConfig,
        routes: Routes,
        clock: Clock,
        stored: Option<(Chain, Option<PathBuf>)>,
        lifetime: Lifetime,
    ) -> Result<Self, ClientError> {
        config.check()?;
        let (chain, file) = stored.unwrap_or_else(|| (Chain::new(config.genesis.clone()), None));
        let handshake = ClientHandshake { cluster: chain.cluster_id(), replicas: config.replicas() };
        let (inbound_sender, inbound) = mpsc::channel(INBOUND_CAPACITY);
        let channels = Channels { replicas: inbound_sender.clone(), clients: inbound_sender };
        let directory = Directory::default();
        let mut settings = config.network(chain.head().amended());
        settings.large_packets = lifetime == Lifetime::Long;
        let endpoint = Endpoint::bind(settings, directory.clone(), Arc::new(handshake), channels)?;
        endpoint.set_min_bandwidth(network.min_bandwidth);

        let authenticator = Authenticator::for_chain(chain.clone());
        let mut session = match &signer {
            Some(signer) => Session::without_key(authenticator, signer.client),
            None => Session::new(authenticator, config.signing_key.clone()),
        };
        session.set_min_bandwidth(Bandwidth::new(network.min_bandwidth));
        chain.head().amended().replica_ids().for_each(|replica| session.handle_disconnected(replica));
        let (timeout, routes) = (config.timeout, Arc::new(routes));
        let mut members = Members::new(config, routes.clone(), directory, file);
        members.update(&chain, &endpoint)?;
        let (commands, commands_receiver) = mpsc::channel(COMMAND_CAPACITY);
        let (reach_sender, reach) = watch::channel(Reach::default());
        let (chain_sender, chain) = watch::channel(chain);
        let (id, clock) = (session.client(), Arc::new(clock));
        let driver = Driver::new(session, signer, clock.clone(), endpoint.clone(), members, reach_sender, chain_sender);
        tokio::spawn(driver.run(commands_receiver, inbound));
        let (last_query, floor_queried) = (Arc::default(), Arc::default());
        let fetcher = Arc::new(Fetcher::new(id, chain.borrow().head().amended()));
        Ok(Self {
            id,
            chain,
            timeout,
            endpoint,
            commands,
            reach,
            last_query,
            clock,
            floor_queried,
            fetcher,
            recent_distance: Arc::default(),
            routes,
            home: None,
            state_directory: None,
        })
    }

    /// The time for which a call waits for the cluster.
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// A handle to the same connections with another timeout.
    #[doc(hidden)]
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// The client's ID: its public signing key.
    pub const fn id(&self) -> ClientId {
        self.id
    }

    /// The replicas that are currently connected.
    pub fn connected(&self) -> BTreeSet<ReplicaId> {
        self.reach.borrow().connected.clone()
    }

    /// Whether a quorum of replicas is reached now, as [`wait_for_quorum`](Self::wait_for_quorum) requires.
    pub fn has_quorum(&self) -> bool {
        let reached = self.reach.borrow().count();
        reached >= self.members().quorum()
    }

    /// The median round trip to the replicas, or zero if they are at the client's site.
    #[doc(hidden)]
    pub fn distance(&self) -> Duration {
        distance(&self.endpoint)
    }

    /// Whether the [`distance`](Self::distance) was above zero a moment ago. It is cheap enough for every call.
    #[doc(hidden)]
    pub fn is_distant(&self) -> bool {
        !self.recent_distance.get(&self.endpoint).is_zero()
    }

    /// The last connection error for each replica that has been dialled and is not connected.
    pub fn dial_problems(&self) -> BTreeMap<ReplicaId, DialProblem> {
        self.members().transport_keys().filter_map(|(replica, key)| Some((replica, self.endpoint.dial_problem(&key)?))).collect()
    }

    /// The way to each replica that is not connected, and what is known about the cause.
    #[doc(hidden)]
    pub fn missing_links(&self) -> BTreeMap<ReplicaId, MissingLink> {
        let connected = self.connected();
        let link = |key| {
            let route = self.endpoint.route(&key)?;
            Some(MissingLink { route, problem: self.endpoint.dial_problem(&key), detail: self.endpoint.dial_detail(&key) })
        };
        let members = self.members();
        let missing = members.transport_keys().filter(|(replica, _)| !connected.contains(replica));
        missing.filter_map(|(replica, key)| Some((replica, link(key)?))).collect()
    }

    /// The routes that this client was started with.
    #[doc(hidden)]
    pub fn routes(&self) -> &Routes {
        &self.routes
    }

    /// The home directory that this client was loaded from, if any.
    #[doc(hidden)]
    pub fn home(&self) -> Option<&Path> {
        self.home.as_deref()
    }

    /// The directory of the files that this client writes, if it was loaded from a home.
    #[doc(hidden)]
    pub fn state_directory(&self) -> Option<&Path> {
        self.state_directory.as_deref()
    }

    /// Whether a quorum refuses this client for a reason that waiting does not cure: its keys, genesis, addresses or version.
    pub fn is_locked_out(&self) -> bool {
        self.dial_problems().into_values().filter(|problem| is_permanent(*problem)).count() >= self.members().quorum()
    }

    /// The cause of an error that this client has just returned, if it knows more than the error holds: why replicas are not
    /// connected, or how far its clock is behind its earlier requests.
    pub fn explain(&self, error: &ClientError) -> Option<String> {
        match error {
            ClientError::NoQuorum { .. } => dial_problems::describe(&self.missing_links(), &self.chain()),
            ClientError::Refused(RequestRefusal::TooOld) => self.clock.describe_lead(),
            _ => None,
        }
    }

    /// Waits until a quorum of replicas is connected. Fails with [`ClientError::NoQuorum`] after `time`, or earlier if a
    /// quorum refuses this client.
    ///
    /// Once f + 1 replicas are connected, those that answer only through them count too, such as a member that only dials out.
    pub async fn wait_for_quorum(&self, time: Duration) -> Result<(), ClientError> {
        let mut reach = self.reach.clone();
        let is_up = async { reach.wait_for(|reach| reach.count() >= self.members().quorum()).await.is_ok() };
        match self.wait(time, is_up).await {
            Some(true) => Ok(()),
            Some(false) => Err(ClientError::Closed),
            None => Err(self.no_quorum(None)),
        }
    }

    /// Submits `operations` as one request and returns their results. They are executed in order, with no other operation
    /// in between. Waits for at most [`ClientConfig::timeout`].
    ///
    /// If the clock is behind this client's earlier requests, the request is refused with `TooOld`. It is not signed again,
    /// because it could then take effect twice, but later requests get timestamps that the replicas accept.
    pub async fn request(&self, operations: Vec<Vec<u8>>) -> Result<Accepted, ClientError> {
        self.request_with_timeout(operations, self.timeout).await
    }

    /// Like [`request`](Self::request), with an explicit timeout. On timeout, [`ClientError::OutcomeUnknown`] or
    /// [`ClientError::NoQuorum`] holds the timestamp to [retry](Self::retry) or [query](Self::request_state).
    pub async fn request_with_timeout(&self, operations: Vec<Vec<u8>>, time: Duration) -> Result<Accepted, ClientError> {
        self.learning_floor(time, pin!(self.submit(Submission::New(blobs(operations)), time))).await
    }

    /// Submits one operation and returns its result. The operation is executed at most once.
    ///
    /// If no other operation is in flight, it is sent immediately. Otherwise it is coalesced with other waiting operations,
    /// in submission order and up to the request size limits, so that they share one request and one signature. They also
    /// share that request's `max_result_bytes`; use [`request`](Self::request) for large results.
    ///
    /// The request in a [`ClientError::OutcomeUnknown`] cannot be [retried](Self::retry), because the caller does not know its
    /// other operations. Query it with [`request_state`](Self::request_state), or use [`request`](Self::request) instead.
    pub async fn operation(&self, operation: impl Into<Blob>) -> Result<Executed, ClientError> {
        self.learning_floor(self.timeout, pin!(self.submit_operation(operation.into()))).await
    }

    async fn submit_operation(&self, bytes: Blob) -> Result<Executed, ClientError> {
        let (submitted, timestamp) = oneshot::channel();
        let (done, result) = oneshot::channel();
        let command = Command::Operation(bytes.clone(), Caller { submitted, done });
        self.commands.send(command).await.map_err(|_| ClientError::Closed)?;
        if let Some(executed) = self.await_result(timestamp, result, self.timeout).await? {
            return Ok(executed);
        }
        // The coalesced request can never run, possibly because of another operation: send this one alone.
        let Accepted { timestamp, sequence, results } = self.submit(Submission::New(vec![bytes]), self.timeout).await?;
        Ok(Executed { timestamp, sequence, result: results.into_iter().next().unwrap_or_default() })
    }

    /// Resends an earlier request of this client with its original timestamp. It takes effect at most once, however often
    /// it is sent. The operations must be unchanged, or it is refused with `TimestampReused`.
    pub async fn retry(&self, timestamp: Timestamp, operations: Vec<Vec<u8>>) -> Result<Accepted, ClientError> {
        let answer = self.submit(Submission::Retry(timestamp, blobs(operations)), self.timeout).await;
        // Later requests can make one too old while it still waits for a program.
        if matches!(answer, Err(ClientError::Refused(RequestRefusal::TooOld))) && self.serves_program() {
            let state = Box::pin(self.request_state(self.id(), timestamp, self.timeout)).await;
            if matches!(state, Ok(RequestState::NotExecuted) | Err(_)) {
                return Err(ClientError::OutcomeUnknown { timestamp });
            }
        }
        answer.map_err(|error| retry_error(timestamp, error))
    }

    /// Sends an already signed request of any client to all replicas, unchanged. Useful for testing replays and refusals.
    pub async fn resend_raw(&self, request: Signed<Request>) -> Result<Accepted, ClientError> {
        self.submit(Submission::Raw(request), self.timeout).await
    }

    /// Returns the state of a request once f + 1 replicas agree on it. [`RequestState::NotExecuted`] is not final:
    /// lagging replicas report it too, and the request may still be executed later.
    pub async fn request_state(&self, client: ClientId, timestamp: Timestamp, time: Duration) -> Result<RequestState, ClientError> {
        // Each attempt asks all replicas, because one that lagged may now agree. The timeout doubles to allow for slow links.
        let agreed = async {
            let mut limit = QUERY_RETRY;
            loop {
                let epoch = self.chain().epoch();
                match timeout(limit, self.agreed_state(client, timestamp)).await {
                    Ok(None) if self.chain().epoch() > epoch => continue,
                    Ok(state) => return state,
                    Err(_) => {}
                }
                limit = limit.saturating_mul(2);
            }
        };
        if let Some(Some(state)) = self.wait(time, agreed).await {
            return Ok(state);
        }
        if self.commands.is_closed() {
            return Err(ClientError::Closed);
        }
        Err(if self.has_quorum() { ClientError::NoAgreement } else { self.no_quorum(None) })
    }

    /// The state that f + 1 replicas report, or `None` if all have answered without such a match.
    async fn agreed_state(&self, client: ClientId, timestamp: Timestamp) -> Option<RequestState> {
        let mut answers = self.query_all(|query| ClientMessage::RequestStatus { query, client, timestamp }).await.answers;
        let mut states = Vec::new();
        while let Some((_, message)) = answers.recv().await {
            let ReplicaMessage::RequestStatus { state, .. } = message else { continue };
            states.push(state.clone());
            if states.iter().filter(|other| **other == state).count() >= self.members().weak_quorum() {
                return Some(state);
            }
        }
        None
    }

    /// Closes the connections gracefully. Pending calls on every clone fail.
    pub async fn close(self) {
        let (closed, done) = oneshot::channel();
        if self.commands.send(Command::Close(closed)).await.is_ok() {
            let _ = done.await;
        }
    }

    /// Processes that share a key can choose the same timestamp. The refusal proves that the request never runs (R8), so new
    /// operations are signed again.
    async fn submit(&self, mut submission: Submission, time: Duration) -> Result<Accepted, ClientError> {
        let began = Instant::now();
        loop {
            let spare = submission.spare();
            let result = self.enqueue(submission, None, time.saturating_sub(began.elapsed())).await;
            match (result, spare) {
                (Err(ClientError::Refused(RequestRefusal::TimestampReused)), Some(spare)) => submission = spare,
                (result, _) => return result,
            }
        }
    }

    async fn enqueue(
        &self,
        submission: Submission,
        receipt: Option<ReceiptOrder>,
        time: Duration,
    ) -> Result<Accepted, ClientError> {
        let (submitted, timestamp) = oneshot::channel();
        let (done, result) = oneshot::channel();
        let command = Command::Request(QueuedRequest { submission, receipt, submitted, done });
        self.commands.send(command).await.map_err(|_| ClientError::Closed)?;
        self.await_result(timestamp, result, time).await
    }

    /// Awaits a new request that has `time` in all. If it is too old, learns the timestamp floor before returning the refusal.
    ///
    /// The caller pins the request, because a future that is passed by value takes its space twice.
    async fn learning_floor<T>(
        &self,
        time: Duration,
        request: Pin<&mut impl Future<Output = Result<T, ClientError>>>,
    ) -> Result<T, ClientError> {
        let began = Instant::now();
        let result = request.await;
        if matches!(result, Err(ClientError::Refused(RequestRefusal::TooOld))) {
            let _ = timeout(time.saturating_sub(began.elapsed()), async {
                let mut queried = self.floor_queried.lock().await;
                if queried.is_none_or(|queried| queried <= began) {
                    Box::pin(self.learn_floor()).await;
                    *queried = Some(Instant::now());
                }
            })
            .await;
        }
        result
    }

    /// Adopts the (f+1)-th highest floor, which faulty replicas cannot raise. With a quorum of answers they cannot lower it below
    /// every correct replica's either.
    async fn learn_floor(&self) {
        let deadline = Instant::now().checked_add(FLOOR_TIMEOUT);
        let mut answers = self.query_all(|query| ClientMessage::TimestampFloor { query, client: self.id }).await;
        let mut floors = Vec::new();
        while floors.len() < self.members().quorum()
            && let Some((_, message)) = answers.next_repeating(deadline).await
        {
            let ReplicaMessage::TimestampFloor { floor, .. } = message else { continue };
            floors.push(floor);
            floors.sort_unstable_by(|one, other| other.cmp(one));
            if let Some(floor) = floors.get(self.members().max_faulty()) {
                self.clock.raise_above(*floor);
            }
        }
    }

    /// Waits for the result of a submission. The driver reports the timestamp before it sends the request.
    async fn await_result<T>(
        &self,
        mut timestamp: oneshot::Receiver<Timestamp>,
        result: oneshot::Receiver<Result<T, ClientError>>,
        time: Duration,
    ) -> Result<T, ClientError> {
        let ended = self.wait(time, result).await;
        if let Some(Ok(result)) = ended {
            return result;
        }
        // After `close`, either the timestamp has arrived or the request will never be sent.
        timestamp.close();
        match timestamp.try_recv() {
            Ok(timestamp) if self.has_quorum() => Err(ClientError::OutcomeUnknown { timestamp }),
            Ok(timestamp) => Err(self.no_quorum(Some(timestamp))),
            Err(_) if ended.is_some() => Err(ClientError::Closed),
            Err(_) if self.has_quorum() => Err(ClientError::NotSent),
            Err(_) => Err(self.no_quorum(None)),
        }
    }

    /// Awaits `output`. Returns `None` after `time`, or earlier if a quorum refuses this client.
    async fn wait<T>(&self, time: Duration, output: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = timeout(time, output) => output.ok(),
            () = self.refused_by_quorum() => None,
        }
    }

    /// Completes if a quorum refuses this client and no replica has ever accepted it. The rest are too few to give a result.
    async fn refused_by_quorum(&self) {
        let was_accepted = || self.reach.borrow().has_changed();
        while !was_accepted() {
            sleep(REFUSAL_GRACE).await;
            if self.is_locked_out() && !was_accepted() {
                return;
            }
        }
        pending().await
    }

    /// A query id, and a channel for the answers.
    fn new_query(&self) -> (u64, AnswerSender, mpsc::Receiver<(ReplicaId, ReplicaMessage)>) {
        let (sender, answers) = mpsc::channel(MAX_REPLICAS);
        (self.last_query.fetch_add(1, Ordering::Relaxed), sender, answers)
    }

    /// Sends a query to all replicas and collects the answers that arrive in time. A change of epoch starts it again.
    async fn gather<T>(
        &self,
        make_query: impl Fn(u64) -> ClientMessage,
        extract: impl Fn(ReplicaMessage) -> Option<T>,
        wait: QueryWait,
    ) -> BTreeMap<ReplicaId, T> {
        loop {
            let epoch = self.chain().epoch();
            let collected = self.gather_in_epoch(&make_query, &extract, wait).await;
            if self.chain().epoch() == epoch {
                return collected;
            }
        }
    }

    async fn gather_in_epoch<T>(
        &self,
        make_query: impl FnOnce(u64) -> ClientMessage,
        extract: impl Fn(ReplicaMessage) -> Option<T>,
        wait: QueryWait,
    ) -> BTreeMap<ReplicaId, T> {
        let began = Instant::now();
        let mut answers = self.query_all(make_query).await;
        let (mut collected, mut arrivals, mut reach) = (BTreeMap::new(), Vec::new(), self.reach.clone());
        loop {
            let is_answer_pending = reach.borrow_and_update().replicas().any(|replica| !collected.contains_key(replica));
            let deadline = began.checked_add(wait.limit(&arrivals, is_answer_pending));
            let answer = tokio::select! {
                biased;
                answer = answers.next_repeating(deadline) => answer,
                Ok(()) = reach.changed() => continue,
            };
            let Some((replica, message)) = answer else { return collected };
            arrivals.push(began.elapsed());
            collected.extend(extract(message).map(|answer| (replica, answer)));
        }
    }

    fn no_quorum(&self, timestamp: Option<Timestamp>) -> ClientError {
        let refused = self.dial_problems().into_values().filter(|problem| is_refusal(*problem)).count();
        let reach = self.reach.borrow();
        // The value first changes when a connection comes up. Requests cancelled before that are never sent (`Driver::on_up`).
        let timestamp = timestamp.filter(|_| reach.has_changed());
        ClientError::NoQuorum { timestamp, connected: reach.connected.len(), quorum: self.members().quorum(), refused }
    }
}

/// Even if a retry was not sent, an earlier attempt may have been.
fn retry_error(timestamp: Timestamp, error: ClientError) -> ClientError {
    match error {
        ClientError::NotSent => ClientError::OutcomeUnknown { timestamp },
        ClientError::NoQuorum { connected, quorum, refused, .. } => {
            ClientError::NoQuorum { timestamp: Some(timestamp), connected, quorum, refused }
        }
        error => error,
    }
}

fn blobs(operations: Vec<Vec<u8>>) -> Vec<Blob> {
    operations.into_iter().map(Blob::from).collect()
}

/// The next answer, or `None` if the channel is closed or the deadline has passed.
async fn next_answer<T>(answers: &mut mpsc::Receiver<T>, deadline: Option<Instant>) -> Option<T> {
    match deadline {
        Some(deadline) => timeout_at(deadline, answers.recv()).await.ok().flatten(),
        None => answers.recv().await,
    }
}
