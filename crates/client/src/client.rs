use crate::driver::{Command, Driver, Order, Waiting};
use crate::greeter::ClientGreeter;
use crate::joining::Operation;
use crate::{Accepted, ClientConfig, ClientError};
use pbft_message::{
    Authenticator, Blob, ClientId, ClientMessage, Evidence, Genesis, ReplicaId, ReplicaMessage, ReplicaReport, Request,
    RequestState, SequenceNumber, Signed, Timestamp,
};
use pbft_network::{Channels, Class, DialProblem, Directory, Endpoint};
use pbft_protocol::session::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Commands that may wait for the driver, which never waits itself.
const CHANNEL: usize = 1024;
/// Frames that may wait for it while it works off as many. A liar's are large, and those of others wait behind them (R19).
pub(crate) const INBOUND: usize = 32;
/// Refusals count once they last for so long: of a client that was added just now some replicas learn a moment later.
/// And one that starts again learns it from its journal.
const REFUSALS_LAST: Duration = Duration::from_secs(2);
/// A question that replicas have not answered for so long is asked again.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The end of one operation that may have shared its request with others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    /// The request's timestamp.
    pub timestamp: Timestamp,
    /// Where it was ordered.
    pub sequence: SequenceNumber,
    /// What the service answered.
    pub result: Blob,
}

/// A client of a cluster. Clones are the same client; the connections are closed when the last one is dropped.
///
/// Any number of requests may be under way at once. As many as the cluster allows are in flight, the others wait.
/// Dropping a request's future gives the request up; it may take effect all the same.
#[derive(Clone)]
pub struct Client {
    id: ClientId,
    genesis: Arc<Genesis>,
    timeout: Duration,
    endpoint: Endpoint,
    commands: mpsc::Sender<Command>,
    connected: watch::Receiver<BTreeSet<ReplicaId>>,
    last_query: Arc<AtomicU64>,
}

impl Client {
    /// Opens a socket and starts to connect to all replicas; connections that are lost are made again. It does not wait
    /// for them, and neither does the caller have to: what is requested meanwhile is sent as soon as they are up.
    /// Must be called within a tokio runtime.
    pub fn connect(config: ClientConfig) -> Result<Self, ClientError> {
        config.check()?;
        let replicas = config.replicas();
        let directory = Directory::new(replicas.keys().map(|key| (*key, Class::Replica)));
        let greeter = ClientGreeter { cluster: config.genesis.cluster_id(), replicas: replicas.clone() };
        let (inbound_sender, inbound) = mpsc::channel(INBOUND);
        let channels = Channels { replicas: inbound_sender.clone(), clients: inbound_sender };
        let endpoint = Endpoint::bind(config.network(), directory, Arc::new(greeter), channels)?;
        let addresses = config.genesis.replicas.iter().zip(&config.addresses);
        let dials = addresses.map(|(entry, address)| endpoint.dial(entry.transport_key, address)).collect::<Result<_, _>>()?;

        let session = Session::new(Authenticator::new(config.genesis.clone()), config.signing_key);
        let (commands, commands_receiver) = mpsc::channel(CHANNEL);
        let (connected_sender, connected) = watch::channel(BTreeSet::new());
        let id = session.client();
        let driver = Driver::new(session, endpoint.clone(), dials, replicas, connected_sender);
        tokio::spawn(driver.run(commands_receiver, inbound));
        let (genesis, last_query) = (config.genesis, Arc::default());
        Ok(Self { id, genesis, timeout: config.timeout, endpoint, commands, connected, last_query })
    }

    /// The client's name: its signing key.
    pub const fn id(&self) -> ClientId {
        self.id
    }

    /// The replicas with a connection that is up.
    pub fn connected(&self) -> BTreeSet<ReplicaId> {
        self.connected.borrow().clone()
    }

    /// How the last attempt to connect to a replica failed, of those that are not connected and were tried.
    pub fn dial_problems(&self) -> BTreeMap<ReplicaId, DialProblem> {
        let replicas = self.genesis.transport_keys();
        replicas.filter_map(|(replica, key)| Some((replica, self.endpoint.dial_problem(&key)?))).collect()
    }

    /// Waits until a quorum of replicas is connected. Fails with [`ClientError::NoQuorum`] when the time is over, or at once if a
    /// quorum refuses this client.
    pub async fn wait_for_quorum(&self, time: Duration) -> Result<(), ClientError> {
        let quorum = self.genesis.quorum();
        let mut connected = self.connected.clone();
        let is_up = async { connected.wait_for(|connected| connected.len() >= quorum).await.is_ok() };
        match self.wait(time, is_up).await {
            Some(true) => Ok(()),
            Some(false) => Err(ClientError::Closed),
            None => Err(self.no_quorum(None)),
        }
    }

    /// Has operations ordered and executed, one after the other with no others in between, and returns their results.
    /// Waits as long as the configuration says.
    pub async fn request(&self, operations: Vec<Vec<u8>>) -> Result<Accepted, ClientError> {
        self.request_with_timeout(operations, self.timeout).await
    }

    /// Like [`request`](Self::request), with a time of its own. When it is over, [`ClientError::OutcomeUnknown`] or
    /// [`ClientError::NoQuorum`] names the timestamp to [retry](Self::retry) or to [ask about](Self::request_state).
    pub async fn request_with_timeout(&self, operations: Vec<Vec<u8>>, time: Duration) -> Result<Accepted, ClientError> {
        self.order(Order::New(blobs(operations)), time).await
    }

    /// Has one operation ordered and executed. A lone operation goes at once; those that are submitted while one is under
    /// way share the next request and its signature, as far as they fit, in the order in which they came. So many
    /// callers get many operations a signature, and none of them waits for others to come. Their results share the room of one
    /// request's (`max_result_bytes`): who expects large ones uses [`request`](Self::request).
    ///
    /// It runs once at most. [`ClientError::OutcomeUnknown`] names a request that cannot be [retried](Self::retry), since its
    /// other operations are not known here: ask what became of it, or use [`request`](Self::request).
    pub async fn operation(&self, operation: impl Into<Blob>) -> Result<Executed, ClientError> {
        let bytes = operation.into();
        let (submitted, timestamp) = oneshot::channel();
        let (done, result) = oneshot::channel();
        let command = Command::Operation(Operation { bytes: bytes.clone(), submitted, done });
        self.commands.send(command).await.map_err(|_| ClientError::Closed)?;
        if let Some(executed) = self.answer(timestamp, result, self.timeout).await? {
            return Ok(executed);
        }
        let Accepted { timestamp, sequence, results } = self.order(Order::New(vec![bytes]), self.timeout).await?;
        Ok(Executed { timestamp, sequence, result: results.into_iter().next().unwrap_or_default() })
    }

    /// Sends a request of this client once more, with the timestamp it had. It takes effect once at most, however
    /// often it is sent; the operations must be the same as before, or it is refused with `TimestampReused`.
    pub async fn retry(&self, timestamp: Timestamp, operations: Vec<Vec<u8>>) -> Result<Accepted, ClientError> {
        let answer = self.order(Order::Again(timestamp, blobs(operations)), self.timeout).await;
        // What was not sent now may have been before.
        answer.map_err(|error| match error {
            ClientError::NotSent => ClientError::OutcomeUnknown { timestamp },
            ClientError::NoQuorum { connected, quorum, refused, .. } => {
                ClientError::NoQuorum { timestamp: Some(timestamp), connected, quorum, refused }
            }
            error => error,
        })
    }

    /// Sends a request as it is, to all replicas: a replay, or whatever a test wants refused. It may be of any client.
    pub async fn resend_raw(&self, request: Signed<Request>) -> Result<Accepted, ClientError> {
        self.order(Order::Raw(request), self.timeout).await
    }

    /// What became of a request, as soon as weak_quorum replicas say the same. [`RequestState::NotExecuted`] is no
    /// promise: replicas that lag behind say it, and the request may still be executed.
    pub async fn request_state(&self, client: ClientId, timestamp: Timestamp, time: Duration) -> Result<RequestState, ClientError> {
        // Busy replicas lose questions: what is not answered is asked again, later each time, as the way may be long.
        let agreed = async {
            let mut patience = ASK_AGAIN;
            loop {
                if let Ok(state) = timeout(patience, self.agreed_state(client, timestamp)).await {
                    return state;
                }
                patience = patience.saturating_mul(2);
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

    /// What weak_quorum replicas say of a request; none if all have answered, and not so many say the same.
    async fn agreed_state(&self, client: ClientId, timestamp: Timestamp) -> Option<RequestState> {
        let mut answers = self.ask(|query| ClientMessage::RequestStatus { query, client, timestamp }).await;
        let mut states = Vec::new();
        while let Some((_, message)) = answers.recv().await {
            let ReplicaMessage::RequestStatus { state, .. } = message else { continue };
            states.push(state.clone());
            if states.iter().filter(|other| **other == state).count() >= self.genesis.weak_quorum() {
                return Some(state);
            }
        }
        None
    }

    /// Each replica's own word on where it stands; `None` for those that did not answer in time.
    pub async fn reports(&self, time: Duration) -> Vec<(ReplicaId, Option<ReplicaReport>)> {
        let take = |message| match message {
            ReplicaMessage::Report { report, .. } => Some(*report),
            _ => None,
        };
        let mut reports = self.gather(|query| ClientMessage::Report { query }, take, time).await;
        // Who speaks, the connection says: a liar would speak in another's name.
        let mut named = |replica| reports.remove(&replica).map(|report| ReplicaReport { replica, ..report });
        self.genesis.replica_ids().map(|replica| (replica, named(replica))).collect()
    }

    /// The evidence that each replica holds, of those that answered in time. It is not checked:
    /// [`Authenticator::verify_evidence`] does that.
    pub async fn evidence(&self, time: Duration) -> Vec<(ReplicaId, Vec<Evidence>)> {
        let take = |message| match message {
            ReplicaMessage::Evidence { evidence, .. } => Some(evidence),
            _ => None,
        };
        self.gather(|query| ClientMessage::Evidence { query }, take, time).await.into_iter().collect()
    }

    /// Closes the connections and tells the replicas. What is under way ends with an error, in every clone.
    pub async fn close(self) {
        let (closed, done) = oneshot::channel();
        if self.commands.send(Command::Close(closed)).await.is_ok() {
            let _ = done.await;
        }
    }

    async fn order(&self, order: Order, time: Duration) -> Result<Accepted, ClientError> {
        let (submitted, timestamp) = oneshot::channel();
        let (done, result) = oneshot::channel();
        let command = Command::Order(Waiting { order, submitted, done });
        self.commands.send(command).await.map_err(|_| ClientError::Closed)?;
        self.answer(timestamp, result, time).await
    }

    /// Waits for the end of something submitted, of which the driver tells the timestamp before it sends it.
    async fn answer<T>(
        &self,
        mut timestamp: oneshot::Receiver<Timestamp>,
        result: oneshot::Receiver<Result<T, ClientError>>,
        time: Duration,
    ) -> Result<T, ClientError> {
        let ended = self.wait(time, result).await;
        if let Some(Ok(result)) = ended {
            return result;
        }
        // Once closed, either the timestamp is there or the request will never be sent.
        timestamp.close();
        match timestamp.try_recv() {
            Ok(timestamp) if self.has_quorum() => Err(ClientError::OutcomeUnknown { timestamp }),
            Ok(timestamp) => Err(self.no_quorum(Some(timestamp))),
            Err(_) if ended.is_some() => Err(ClientError::Closed),
            Err(_) if self.has_quorum() => Err(ClientError::NotSent),
            Err(_) => Err(self.no_quorum(None)),
        }
    }

    /// Waits no longer than this, nor for replicas that will not speak to this client: then there is no output.
    async fn wait<T>(&self, time: Duration, output: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = timeout(time, output) => output.ok(),
            () = self.is_refused() => None,
        }
    }

    /// Ends if a quorum refuses this client and no replica ever took it: the others are too few for an answer.
    async fn is_refused(&self) {
        let was_taken = || self.connected.borrow().has_changed();
        while !was_taken() {
            sleep(REFUSALS_LAST).await;
            if self.refusing() >= self.genesis.quorum() && !was_taken() {
                return;
            }
        }
        pending().await
    }

    /// How many replicas do not want this client, or belong to another cluster.
    fn refusing(&self) -> usize {
        let refuses = |problem: &&DialProblem| matches!(problem, DialProblem::Refused | DialProblem::Hello);
        self.dial_problems().values().filter(refuses).count()
    }

    /// Asks all replicas. The answers come one a replica at most; the channel ends when all have answered.
    async fn ask(&self, message: impl FnOnce(u64) -> ClientMessage) -> mpsc::Receiver<(ReplicaId, ReplicaMessage)> {
        let query = self.last_query.fetch_add(1, Ordering::Relaxed);
        let (sender, answers) = mpsc::channel(self.genesis.replica_count().max(1));
        // A closed client gives no answers: the channel ends at once.
        let _ = self.commands.send(Command::Ask { query, message: message(query), answers: sender }).await;
        answers
    }

    async fn gather<T>(
        &self,
        question: impl FnOnce(u64) -> ClientMessage,
        take: impl Fn(ReplicaMessage) -> Option<T>,
        time: Duration,
    ) -> BTreeMap<ReplicaId, T> {
        let began = Instant::now();
        let mut answers = self.ask(question).await;
        let mut taken = BTreeMap::new();
        loop {
            // Others may still connect, but not for long.
            let all_have_answered = self.connected.borrow().iter().all(|replica| taken.contains_key(replica));
            let patience = if all_have_answered { CONNECTING.min(time) } else { time };
            let Some((replica, message)) = next(&mut answers, began.checked_add(patience)).await else { return taken };
            taken.extend(take(message).map(|answer| (replica, answer)));
        }
    }

    fn has_quorum(&self) -> bool {
        self.connected.borrow().len() >= self.genesis.quorum()
    }

    fn no_quorum(&self, timestamp: Option<Timestamp>) -> ClientError {
        let refused = self.refusing();
        let connected = self.connected.borrow();
        // It changes when the first connection is up. What was given up before never leaves (`Driver::on_up`).
        let timestamp = timestamp.filter(|_| connected.has_changed());
        ClientError::NoQuorum { timestamp, connected: connected.len(), quorum: self.genesis.quorum(), refused }
    }
}

fn blobs(operations: Vec<Vec<u8>>) -> Vec<Blob> {
    operations.into_iter().map(Blob::from).collect()
}

/// A replica that is there is connected after so long.
const CONNECTING: Duration = Duration::from_secs(1);

/// The next answer; `None` when there are no more, or the time is over.
async fn next<T>(answers: &mut mpsc::Receiver<T>, deadline: Option<Instant>) -> Option<T> {
    match deadline {
        Some(deadline) => timeout_at(deadline, answers.recv()).await.ok().flatten(),
        None => answers.recv().await,
    }
}
