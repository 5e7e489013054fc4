//! The test harness: a cluster of replicas with a fake clock, network, disk and executor. After every event it checks that no two
//! replicas have executed different batches at the same sequence number.

mod executor;
pub mod pace;
pub mod signed;

pub use executor::ChainExecutor;

use pbft_crypto::SecretKey;
use pbft_message::*;
use pbft_protocol::Now;
use pbft_protocol::agreement::*;
use pbft_samples::first_genesis;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub const MS: Duration = Duration::from_millis(1);
const WALL_AT_START: u64 = 1_700_000_000_000_000;

/// Computes the transit time of a message from its sender, recipient and content.
pub type Delay = Box<dyn Fn(u32, u32, &Message) -> Duration>;

pub struct Cluster {
    pub genesis: Arc<Genesis>,
    pub nodes: Vec<Node>,
    pub now: Duration,
    pub config: Config,
    queue: BTreeMap<(Duration, u64), Scheduled>,
    serial: u64,
    /// The directed links that drop every message.
    pub cut: BTreeSet<(u32, u32)>,
    /// Replaces each message, given its sender and recipient, by the messages to deliver. It models loss and Byzantine senders.
    pub filter: Box<dyn FnMut(u32, u32, Message) -> Vec<Message>>,
    pub delay: Delay,
    pub events: Vec<(u32, Event)>,
    pub rejections: Vec<(u32, Rejection)>,
    /// The state transfers that replicas requested.
    pub transfers: Vec<(u32, StableCertificate)>,
    /// The messages that passed the filter, each with its sender and recipient.
    pub sent: Vec<(u32, u32, Message)>,
    next_timestamp: u64,
    /// Every request created so far.
    pub requests: Vec<Verified<Signed<Request>>>,
}

pub struct Node {
    pub driver: MemoryDriver,
    pub executor: ChainExecutor,
    /// The number of crashes so far. Writes that an earlier incarnation queued are lost.
    incarnation: u32,
    /// Clock error of this replica's wall clock, in microseconds.
    pub wall_offset: i64,
    /// The time that its disk takes to make records durable.
    pub sync: Duration,
}

enum Scheduled {
    Message { from: u32, to: u32, message: Box<Message> },
    Durable { node: u32, incarnation: u32 },
    Execute { node: u32 },
}

/// Reports to the replica that a snapshot at `sequence` was started and is now durable.
pub fn save_snapshot(replica: &mut Replica, now: Now, sequence: SequenceNumber) {
    replica.handle_snapshot_started(now, sequence);
    replica.handle_snapshot(now, sequence);
}

pub fn key(number: u64) -> SecretKey {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    SecretKey::from_seed(&seed)
}

pub fn genesis(n: u64, parameters: Parameters) -> Arc<Genesis> {
    let replicas = (0..n).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(1000 + id).public() });
    let clients =
        (0..3).map(|id| ClientEntry { signing_key: ClientId(key(2000 + id).public()), transport_key: key(3000 + id).public() });
    let mut genesis = first_genesis("scenario", replicas.collect());
    genesis.parameters = parameters;
    genesis.clients = clients.collect();
    genesis.set_protocol_version(NEWEST_PROTOCOL);
    genesis.check().unwrap();
    Arc::new(genesis)
}

impl Cluster {
    pub fn new(n: u64) -> Self {
        Self::with(n, Parameters { checkpoint_interval: 4, log_window: 16, ..Parameters::default() })
    }

    pub fn with(n: u64, parameters: Parameters) -> Self {
        Self::with_limits(n, parameters, Limits::default())
    }

    pub fn with_limits(n: u64, parameters: Parameters, limits: Limits) -> Self {
        Self::start(genesis(n, parameters), limits)
    }

    /// A new cluster with the same settings in protocol version 1, which always runs the COMMIT round.
    pub fn without_fast_path(self) -> Self {
        self.with_protocol_version(1)
    }

    pub fn with_protocol_version(self, version: u16) -> Self {
        let mut genesis = (*self.genesis).clone();
        genesis.set_protocol_version(version);
        Self::start(Arc::new(genesis), self.config.limits)
    }

    /// A new cluster whose service is a program, so that its replicas send reports as requests of their own.
    pub fn with_program(self) -> Self {
        let mut genesis = (*self.genesis).clone();
        genesis.service.program = true;
        for replica in &self.genesis.replicas {
            genesis.clients.push(ClientEntry { signing_key: ClientId(replica.signing_key), transport_key: replica.transport_key });
        }
        Self::start(Arc::new(genesis), self.config.limits)
    }

    fn start(genesis: Arc<Genesis>, limits: Limits) -> Self {
        let n = genesis.replica_count() as u64;
        let authenticator = Authenticator::with_memory(genesis.clone(), 1 << 16);
        let config = Config { authenticator, timing: Timing::default(), limits };
        let mut cluster = Self {
            nodes: Vec::new(),
            now: Duration::ZERO,
            queue: BTreeMap::new(),
            serial: 0,
            cut: BTreeSet::new(),
            filter: Box::new(|_, _, message| vec![message]),
            delay: Box::new(|_, _, _| MS),
            events: vec![],
            transfers: Vec::new(),
            rejections: vec![],
            sent: vec![],
            next_timestamp: 1,
            requests: vec![],
            config,
            genesis,
        };
        for id in 0..n {
            let replica = Replica::new(cluster.config.clone(), cluster.signer(id), cluster.clock(0));
            let executor = ChainExecutor::new(&cluster.genesis);
            cluster.nodes.push(Node {
                driver: MemoryDriver::new(replica),
                executor,
                incarnation: 0,
                wall_offset: 0,
                sync: Duration::from_micros(200),
            });
        }
        for id in 0..u32::try_from(n).unwrap() {
            cluster.settle(id);
        }
        cluster.run(20);
        cluster
    }

    pub fn signer(&self, id: u64) -> Signer {
        Signer::new(ReplicaId(u32::try_from(id).unwrap()), *self.config.authenticator.domain(), key(id))
    }

    fn clock(&self, offset: i64) -> Now {
        Now { monotonic: self.now, wall: self.wall().saturating_add_signed(offset) }
    }

    /// The wall clock, in microseconds since 1970.
    pub fn wall(&self) -> u64 {
        WALL_AT_START + u64::try_from(self.now.as_micros()).unwrap()
    }

    pub fn replica(&self, id: u32) -> &Replica {
        self.nodes[id as usize].driver.replica.as_ref().unwrap()
    }

    pub fn alive(&self) -> Vec<u32> {
        (0..self.nodes.len()).filter(|id| self.nodes[*id].driver.replica.is_some()).map(|id| u32::try_from(id).unwrap()).collect()
    }

    /// The views of the running replicas.
    pub fn views(&self) -> Vec<u64> {
        self.alive().into_iter().map(|id| self.replica(id).view().0).collect()
    }

    /// Whether all of these replicas are active in `view`.
    pub fn entered(&self, ids: impl IntoIterator<Item = u32>, view: u64) -> bool {
        ids.into_iter().map(|id| self.replica(id)).all(|replica| replica.is_active() && replica.view() == View(view))
    }

    /// Calls `act` on a replica and carries out the resulting effects. Returns `None` if the replica is down.
    pub fn with_replica<R>(&mut self, id: u32, act: impl FnOnce(&mut Replica, Now) -> R) -> Option<R> {
        let now = self.clock(self.nodes[id as usize].wall_offset);
        let result = act(self.nodes[id as usize].driver.replica.as_mut()?, now);
        self.settle(id);
        Some(result)
    }

    fn settle(&mut self, id: u32) {
        loop {
            let node = &mut self.nodes[id as usize];
            let pending = node.driver.pending.len();
            let Some(at_once) = node.driver.poll() else { break };
            if node.driver.pending.len() > pending {
                let Node { incarnation, sync, .. } = *node;
                self.enqueue(sync, Scheduled::Durable { node: id, incarnation });
            }
            for action in at_once {
                self.act(id, action);
            }
        }
        // A check after every step would take most of the tests' time.
        if self.serial.is_multiple_of(32) {
            assert_eq!(self.replica(id).check_invariants(), Ok(()), "replica {id}");
        }
        self.assert_agreement();
    }

    fn act(&mut self, id: u32, action: Action) {
        match action {
            Action::Broadcast(message) => {
                for to in 0..u32::try_from(self.nodes.len()).unwrap() {
                    if to != id {
                        self.send(id, to, message.clone());
                    }
                }
            }
            Action::Send(to, message) => self.send(id, to.0, message),
            Action::Execute(ordered) => {
                self.nodes[id as usize].executor.waiting.push(ordered);
                self.enqueue(Duration::ZERO, Scheduled::Execute { node: id });
            }
            Action::TransferState(certificate) => {
                self.transfers.push((id, (*certificate).clone()));
                if !self.nodes[id as usize].executor.stalled {
                    self.transfer(id, &certificate);
                }
            }
            Action::Stable(_) | Action::Answer(..) => {}
            Action::Tell(event) => self.events.push((id, event)),
        }
    }

    pub fn execute_waiting(&mut self, id: u32) {
        let interval = self.genesis.parameters.checkpoint_interval;
        let executor = &mut self.nodes[id as usize].executor;
        if executor.stalled {
            return;
        }
        let done: Vec<_> =
            std::mem::take(&mut executor.waiting).iter().map(|o| (o.sequence, executor.execute(o, interval))).collect();
        for (sequence, checkpoint) in done {
            self.with_replica(id, |replica, now| replica.handle_executed(now, sequence, checkpoint));
        }
    }

    /// Performs a state transfer by copying the certified state from any node that has it.
    pub fn transfer(&mut self, id: u32, certificate: &StableCertificate) {
        let saved = self.nodes.iter().find_map(|node| {
            node.executor.saved.get(&certificate.sequence.0).filter(|saved| saved.state == certificate.digest).cloned()
        });
        let Some(ChainExecutor { executed, state, windows, requests, .. }) = saved else { return };
        let executor = &mut self.nodes[id as usize].executor;
        executor.executed = executed;
        executor.state = state;
        executor.windows = windows.clone();
        executor.requests = requests;
        executor.waiting.clear();
        self.with_replica(id, |replica, now| replica.handle_installed(now, certificate.sequence, windows));
    }

    fn send(&mut self, from: u32, to: u32, message: Message) {
        if self.cut.contains(&(from, to)) {
            return;
        }
        for message in (self.filter)(from, to, message) {
            self.sent.push((from, to, message.clone()));
            self.enqueue((self.delay)(from, to, &message), Scheduled::Message { from, to, message: Box::new(message) });
        }
    }

    /// Delivers a message from `from` after 1 ms, bypassing the filter and cut links.
    pub fn inject(&mut self, from: u32, to: u32, message: Message) {
        self.enqueue(MS, Scheduled::Message { from, to, message: Box::new(message) });
    }

    fn enqueue(&mut self, delay: Duration, scheduled: Scheduled) {
        self.serial += 1;
        self.queue.insert((self.now + delay, self.serial), scheduled);
    }

    /// Advances the clock by `milliseconds`, processing all events that fall due.
    pub fn run(&mut self, milliseconds: u64) {
        let end = self.now + Duration::from_millis(milliseconds);
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until the condition holds. Panics if that takes longer than `milliseconds`.
    pub fn run_until(&mut self, milliseconds: u64, condition: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_millis(milliseconds);
        while !condition(self) {
            assert!(self.step(end), "the condition does not hold after {milliseconds} ms: {}", self.describe());
        }
    }

    pub fn describe(&self) -> String {
        let one = |id: u32| {
            let replica = self.replica(id);
            format!(
                "[{id}: view {}{} h {} executed {}]",
                replica.view(),
                if replica.is_active() { "" } else { "?" },
                replica.low_watermark(),
                replica.executed()
            )
        };
        self.alive().into_iter().map(one).collect::<Vec<_>>().join(" ")
    }

    fn step(&mut self, end: Duration) -> bool {
        let timeout = self.alive().into_iter().filter_map(|id| Some((self.replica(id).poll_timeout()?, id))).min();
        let arrival = self.queue.first_key_value().map(|(key, _)| *key);
        let timer_first = match (timeout, arrival) {
            (Some((at, _)), Some((arrives, _))) => at < arrives,
            (timer, _) => timer.is_some(),
        };
        if timer_first {
            let Some((at, id)) = timeout.filter(|(at, _)| *at <= end) else { return false };
            self.now = self.now.max(at);
            self.with_replica(id, |replica, now| replica.handle_timeout(now));
            return true;
        }
        let Some(key) = arrival.filter(|(at, _)| *at <= end) else { return false };
        self.now = self.now.max(key.0);
        match self.queue.remove(&key).unwrap() {
            Scheduled::Message { from, to, message } => self.deliver(from, to, *message),
            Scheduled::Execute { node } => self.execute_waiting(node),
            Scheduled::Durable { node, incarnation } => self.make_durable(node, incarnation),
        }
        true
    }

    fn deliver(&mut self, from: u32, to: u32, message: Message) {
        let now = self.clock(self.nodes[to as usize].wall_offset);
        let driver = &mut self.nodes[to as usize].driver;
        if driver.replica.is_none() {
            return;
        }
        let message: Message = codec::decode(&codec::encode(&message)).unwrap();
        if let Err(rejection) = driver.receive(&self.config.authenticator, now, ReplicaId(from), message) {
            self.rejections.push((to, rejection));
        }
        self.settle(to);
    }

    fn make_durable(&mut self, id: u32, incarnation: u32) {
        let now = self.clock(self.nodes[id as usize].wall_offset);
        let node = &mut self.nodes[id as usize];
        if node.incarnation != incarnation {
            return;
        }
        let Some(write) = node.driver.sync(now) else { return };
        for record in write.records.iter().chain(write.base.iter().flatten()) {
            assert_eq!(codec::decode(&codec::encode(record)).as_ref(), Ok(record));
        }
        for action in write.after {
            self.act(id, action);
        }
        self.settle(id);
    }

    /// Asks a replica to hand over leadership before a shutdown. Returns whether it may stop now.
    pub fn hand_over(&mut self, id: u32) -> bool {
        self.with_replica(id, |replica, now| replica.hand_over(now)).unwrap()
    }

    /// Tells all running replicas that a client waits for a stable checkpoint.
    pub fn request_checkpoint(&mut self) {
        for id in self.alive() {
            self.with_replica(id, |replica, now| replica.handle_checkpoint_request(now));
        }
    }

    /// Kills a replica. Everything that is not durable is lost.
    pub fn crash(&mut self, id: u32) {
        let node = &mut self.nodes[id as usize];
        node.driver.crash();
        node.incarnation += 1;
        node.executor = ChainExecutor::new(&self.genesis);
    }

    /// Kills a replica and restarts it at once.
    pub fn reboot(&mut self, id: u32) {
        self.crash(id);
        self.restart(id);
    }

    /// Restarts a replica from its journal.
    pub fn restart(&mut self, id: u32) {
        self.restart_from(id, ChainExecutor::new(&self.genesis));
    }

    /// Restarts a replica from its journal and a snapshot, for which `executor` stands in.
    pub fn restart_from(&mut self, id: u32, executor: ChainExecutor) {
        let restored = (SequenceNumber(executor.executed.len() as u64), executor.windows.clone());
        let (signer, now) = (self.signer(u64::from(id)), self.clock(0));
        let node = &mut self.nodes[id as usize];
        node.driver.restart(&self.config, signer, now, restored).unwrap();
        node.executor = executor;
        self.settle(id);
    }

    /// Cuts or restores all links of a replica, in both directions.
    pub fn isolate(&mut self, id: u32, cut: bool) {
        for other in (0..u32::try_from(self.nodes.len()).unwrap()).filter(|other| *other != id) {
            for link in [(id, other), (other, id)] {
                if cut {
                    self.cut.insert(link);
                } else {
                    self.cut.remove(&link);
                }
            }
        }
    }

    /// Drops the messages for which `is_lost(from, to, message)` holds, and replaces any earlier filter.
    pub fn drop_messages(&mut self, mut is_lost: impl FnMut(u32, u32, &Message) -> bool + 'static) {
        self.filter = Box::new(move |from, to, message| if is_lost(from, to, &message) { vec![] } else { vec![message] });
    }

    /// Holds back the primary's PREPAREs, so that the backups need the COMMIT round.
    pub fn prevent_fast_commits(&mut self) {
        let genesis = self.genesis.clone();
        self.delay = Box::new(move |from, _, message| match message {
            Message::Prepare { prepare, .. } if genesis.primary(prepare.view).0 == from => Duration::from_secs(3600),
            _ => MS,
        });
    }

    /// Delivers all messages unchanged again.
    pub fn clear_filter(&mut self) {
        self.drop_messages(|_, _, _| false);
    }

    /// Creates a signed request with the next timestamp, without sending it.
    pub fn request(&mut self, client: u64, text: &str) -> Verified<Signed<Request>> {
        let timestamp = self.next_timestamp;
        self.next_timestamp += 1;
        self.request_at(client, timestamp, text)
    }

    pub fn request_at(&mut self, client: u64, timestamp: u64, text: &str) -> Verified<Signed<Request>> {
        self.request_of(client, timestamp, &[text])
    }

    pub fn request_of(&mut self, client: u64, timestamp: u64, operations: &[&str]) -> Verified<Signed<Request>> {
        self.request_signed_by(key(2000 + client), timestamp, operations)
    }

    pub fn request_signed_by(&mut self, client_key: SecretKey, timestamp: u64, operations: &[&str]) -> Verified<Signed<Request>> {
        let timestamp = Timestamp(timestamp);
        let request = Request { client: ClientId(client_key.public()), timestamp, operations: Blobs::new(operations) };
        let signed = sign_request(request, self.config.authenticator.domain(), &client_key);
        let request = self.config.authenticator.verify_requests(vec![signed]).pop().unwrap().unwrap();
        self.requests.push(request.clone());
        request
    }

    /// Sends a request to one running replica.
    pub fn send_request(&mut self, to: u32, request: &Verified<Signed<Request>>) -> Result<(), RequestRefusal> {
        self.with_replica(to, |replica, now| replica.handle_request(now, request.clone())).unwrap()
    }

    /// Sends a new request of client 0 to one replica.
    pub fn submit(&mut self, to: u32, text: &str) -> Result<(), RequestRefusal> {
        let request = self.request(0, text);
        self.send_request(to, &request)
    }

    /// Sends a new request of `client` to several replicas, and ignores their refusals.
    pub fn submit_as(&mut self, client: u64, to: impl IntoIterator<Item = u32>, text: &str) {
        let request = self.request(client, text);
        to.into_iter().for_each(|id| _ = self.send_request(id, &request));
    }

    /// Sends a new request of client 0 to all replicas, as a client does after a timeout.
    pub fn submit_to_all(&mut self, text: &str) {
        self.submit_as(0, self.alive(), text);
    }

    /// Sends `count` requests to replica 0, 10 ms apart, so that each gets a batch of its own.
    pub fn submit_batches(&mut self, count: usize) {
        self.submit_spaced(count, 10, "");
    }

    /// Sends `count` requests to replica 0, and runs for `milliseconds` after each. Each holds its number and `padding`.
    pub fn submit_spaced(&mut self, count: usize, milliseconds: u64, padding: &str) {
        for number in 0..count {
            self.submit(0, &format!("{number}{padding}")).unwrap();
            self.run(milliseconds);
        }
    }

    /// Sends `count` requests to all replicas, and runs for `milliseconds` after each.
    pub fn submit_spaced_to_all(&mut self, count: usize, milliseconds: u64) {
        for number in 0..count {
            self.submit_to_all(&number.to_string());
            self.run(milliseconds);
        }
    }

    /// The number of sent messages for which `wanted(from, to, message)` holds.
    pub fn count_sent(&self, wanted: impl Fn(u32, u32, &Message) -> bool) -> usize {
        self.sent.iter().filter(|(from, to, message)| wanted(*from, *to, message)).count()
    }

    /// The number of requests that a replica executed.
    pub fn requests_executed(&self, id: u32) -> usize {
        self.nodes[id as usize].executor.requests.len()
    }

    /// The number of requests that a replica has executed before this one.
    pub fn executed_before(&self, id: u32, request: &Request) -> Option<usize> {
        self.nodes[id as usize].executor.requests.iter().position(|executed| *executed == (request.client, request.timestamp))
    }

    /// Whether every running replica has executed at least `count` requests.
    pub fn all_executed(&self, count: usize) -> bool {
        self.alive().into_iter().all(|id| self.requests_executed(id) >= count)
    }

    /// The number of matching events that a replica has reported.
    pub fn count_events(&self, id: u32, wanted: impl Fn(&Event) -> bool) -> usize {
        self.events.iter().filter(|(from, event)| *from == id && wanted(event)).count()
    }

    /// The accused replica and the kind of each piece of evidence that a replica holds.
    pub fn evidence(&self, id: u32) -> Vec<(u32, EvidenceKind)> {
        self.replica(id).evidence().iter().map(|evidence| (evidence.accused().0.0, evidence.kind())).collect()
    }

    /// Asserts that of any two replicas, one has executed a prefix of the other's batches.
    fn assert_agreement(&self) {
        let longest = self.nodes.iter().max_by_key(|node| node.executor.executed.len()).unwrap();
        for node in &self.nodes {
            assert!(longest.executor.executed.starts_with(&node.executor.executed), "replicas executed different batches");
        }
    }
}
