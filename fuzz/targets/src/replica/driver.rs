//! Drives one replica with an in-memory journal and executor, and checks its invariants after every event.

use crate::cluster::{CHECKPOINT_INTERVAL, LOG_WINDOW, cluster};
use pbft_crypto::Digest;
use pbft_message::{
    ClientId, Evidence, Message, NULL_DIGEST, ReplicaId, Request, SequenceNumber, Signed, StableCertificate, Verified, View, codec,
};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Config, Limits, MemoryDriver, Record, Replica, Timing};
use pbft_protocol::execution::{Ordered, RequestWindow};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The message type, view and sequence number for which a replica may sign only one digest.
type Promise = (&'static str, View, SequenceNumber);

pub struct Driver {
    pub id: ReplicaId,
    memory: MemoryDriver,
    now: Duration,
    /// The number of records written since the last compaction point.
    appended: usize,
    executor: Executor,
    /// Every promise that the replica has sent, with the digest of its content.
    promised: BTreeMap<Promise, Digest>,
    /// Every promise that has become durable.
    durable: BTreeSet<(Promise, Digest)>,
    /// Digests of the sent messages that have already been verified.
    verified: BTreeSet<Digest>,
    /// The latest view and low watermark since the last restart.
    view: View,
    low: SequenceNumber,
}

/// A service whose state is the hash of everything executed.
#[derive(Clone)]
struct Executor {
    executed: SequenceNumber,
    state: Digest,
    windows: BTreeMap<ClientId, RequestWindow>,
    waiting: VecDeque<Ordered>,
    /// The state at each checkpoint.
    saved: BTreeMap<SequenceNumber, (Digest, BTreeMap<ClientId, RequestWindow>)>,
    /// The newest durable snapshot.
    snapshot: SequenceNumber,
    transfer: Option<Verified<StableCertificate>>,
    stable: BTreeSet<SequenceNumber>,
}

fn promise_of_record(record: &Record) -> Option<(Promise, Digest)> {
    match record {
        Record::PrePrepare(header) => Some((("pre-prepare", header.view, header.sequence), header.digest)),
        Record::Prepare(vote) => Some((("prepare", vote.view, vote.sequence), vote.digest)),
        Record::Commit(vote) => Some((("commit", vote.view, vote.sequence), vote.digest)),
        Record::Checkpoint(vote) => Some((("checkpoint", View(0), vote.sequence), vote.digest)),
        Record::ViewChange(change) => Some((("view-change", change.view, SequenceNumber(0)), digest_of(&**change))),
        Record::NewView(new_view) => Some((("new-view", new_view.view, SequenceNumber(0)), digest_of(&**new_view))),
        _ => None,
    }
}

fn promise_of_message(message: &Message) -> Option<(ReplicaId, Promise, Digest)> {
    let (signer, record) = match message {
        Message::PrePrepare { header, .. } => (header.replica, Record::PrePrepare(header.clone())),
        Message::Prepare { prepare, .. } => (prepare.replica, Record::Prepare(prepare.clone())),
        Message::Commit(commit) => (commit.replica, Record::Commit(commit.clone())),
        Message::Checkpoint(checkpoint) => (checkpoint.replica, Record::Checkpoint(checkpoint.clone())),
        Message::ViewChange(change) => (change.replica, Record::ViewChange(change.clone())),
        Message::NewView(new_view) => (new_view.replica, Record::NewView(new_view.clone())),
        _ => return None,
    };
    promise_of_record(&record).map(|(promise, digest)| (signer, promise, digest))
}

fn digest_of<T: serde::Serialize>(value: &T) -> Digest {
    Digest::of("whole", &[&codec::encode(value)])
}

impl Executor {
    fn new() -> Self {
        let genesis = &cluster().genesis;
        let window = || RequestWindow::new(genesis.parameters.requests_in_flight);
        Self {
            executed: SequenceNumber::GENESIS,
            state: Digest::ZERO,
            windows: genesis.clients.iter().map(|client| (client.signing_key, window())).collect(),
            waiting: VecDeque::new(),
            saved: BTreeMap::new(),
            snapshot: SequenceNumber::GENESIS,
            transfer: None,
            stable: BTreeSet::new(),
        }
    }

    fn execute(&mut self, ordered: &Ordered) -> Option<Digest> {
        assert_eq!(ordered.sequence, self.executed.next(), "r07: execution has no gaps and no repetitions");
        let digest = ordered.body.as_ref().map_or(NULL_DIGEST, |batch| batch.digest());
        self.executed = ordered.sequence;
        self.state = Digest::of("chain", &[self.state.as_bytes(), digest.as_bytes()]);
        for request in ordered.body.iter().flat_map(|batch| batch.requests()) {
            self.windows.get_mut(&request.client).expect("a client of the genesis").insert(request.timestamp);
        }
        if !self.executed.0.is_multiple_of(CHECKPOINT_INTERVAL) {
            return None;
        }
        self.saved.insert(self.executed, (self.state, self.windows.clone()));
        Some(self.state)
    }

    /// Discards everything except the newest snapshot, as a crash does.
    fn restart(&mut self) {
        let snapshot = self.saved.remove_entry(&self.snapshot);
        let sequence = self.snapshot;
        *self = Self::new();
        if let Some((_, (state, windows))) = snapshot {
            self.saved.insert(sequence, (state, windows.clone()));
            (self.executed, self.snapshot, self.state, self.windows) = (sequence, sequence, state, windows);
        }
    }
}

fn config() -> Config {
    Config { authenticator: cluster().authenticator.clone(), timing: Timing::default(), limits: Limits::default() }
}

impl Driver {
    pub fn new(id: ReplicaId) -> Self {
        let replica = Replica::new(config(), cluster().signer(id).clone(), Now::default());
        let mut driver = Self {
            id,
            memory: MemoryDriver::new(replica),
            now: Duration::ZERO,
            appended: 0,
            executor: Executor::new(),
            promised: BTreeMap::new(),
            durable: BTreeSet::new(),
            verified: BTreeSet::new(),
            view: View(0),
            low: SequenceNumber::GENESIS,
        };
        driver.settle();
        driver
    }

    /// The replica's state digest at a checkpoint, if it has executed that far.
    pub fn state_at(&self, sequence: SequenceNumber) -> Option<Digest> {
        self.executor.saved.get(&sequence).map(|(state, _)| *state)
    }

    pub fn replica(&self) -> &Replica {
        self.memory.replica.as_ref().expect("a crash is followed by a restart at once")
    }

    /// Gives the core an input, and carries out its effects.
    fn tell(&mut self, input: impl FnOnce(&mut Replica, Now)) {
        let now = self.clock();
        input(self.memory.replica.as_mut().expect("a crash is followed by a restart at once"), now);
        self.settle();
    }

    fn clock(&self) -> Now {
        Now { monotonic: self.now, wall: 1_700_000_000_000_000 + self.now.as_micros() as u64 }
    }

    /// Delivers a message. As in a real node, it is dropped if it fails verification.
    pub fn deliver(&mut self, from: ReplicaId, message: Message) {
        let message: Message = codec::decode(&codec::encode(&message)).expect("an encoded message decodes");
        let _ = self.memory.receive(&cluster().authenticator, self.clock(), from, message);
        self.settle();
    }

    pub fn accuse(&mut self, evidence: Evidence) {
        let accuser = ReplicaId((self.id.0 + 1) % 4);
        self.deliver(accuser, Message::Evidence(evidence));
    }

    pub fn request(&mut self, request: Signed<Request>) {
        if let Some(Ok(request)) = cluster().authenticator.verify_requests(vec![request]).pop() {
            self.tell(|replica, now| _ = replica.handle_request(now, request));
        }
    }

    pub fn timeout(&mut self) {
        self.now = self.replica().poll_timeout().map_or(self.now, |at| at.max(self.now));
        self.tell(|replica, now| replica.handle_timeout(now));
    }

    pub fn wait(&mut self, milliseconds: u64) {
        self.now += Duration::from_millis(milliseconds);
        self.tell(|replica, now| replica.handle_timeout(now));
    }

    pub fn peer_up(&mut self, peer: ReplicaId) {
        if peer != self.id {
            self.tell(|replica, now| replica.handle_peer_up(now, peer));
        }
    }

    /// Makes up to `groups` pending record groups durable.
    pub fn persist(&mut self, groups: usize) {
        for _ in 0..groups {
            let Some(write) = self.memory.sync(self.clock()) else { return };
            for record in write.records.iter().chain(write.base.iter().flatten()) {
                assert_eq!(codec::decode(&codec::encode(record)).as_ref(), Ok(record), "replica {:?}", self.id);
                self.durable.extend(promise_of_record(record));
            }
            self.appended = if write.base.is_some() { 0 } else { self.appended + write.records.len() };
            write.after.into_iter().for_each(|action| self.perform(action));
            self.settle();
        }
    }

    pub fn execute(&mut self, mut batches: usize) {
        while let Some(ordered) = (batches > 0).then(|| self.executor.waiting.pop_front()).flatten() {
            batches -= 1;
            // An installed state already covers this batch. A real executor would have reported that first.
            if ordered.sequence <= self.executor.executed {
                continue;
            }
            let checkpoint = self.executor.execute(&ordered);
            self.tell(|replica, now| replica.handle_executed(now, ordered.sequence, checkpoint));
        }
    }

    /// Completes the pending state transfer if there is one; otherwise saves a snapshot of the newest stable state.
    pub fn snapshot_or_install(&mut self) {
        if let Some(certificate) = self.executor.transfer.take() {
            return self.install(&certificate);
        }
        let newest = self.executor.stable.iter().rev().find(|sequence| self.executor.saved.contains_key(sequence)).copied();
        let Some(sequence) = newest.filter(|sequence| *sequence > self.executor.snapshot) else { return };
        self.tell(|replica, now| replica.handle_snapshot_started(now, sequence));
        self.executor.snapshot = sequence;
        self.tell(|replica, now| replica.handle_snapshot(now, sequence));
    }

    fn install(&mut self, certificate: &StableCertificate) {
        let sequence = certificate.sequence;
        if sequence <= self.executor.executed {
            return self.tell(|replica, now| replica.handle_transfer_failed(now));
        }
        self.executor.waiting.clear();
        (self.executor.executed, self.executor.state) = (sequence, certificate.digest);
        let windows = self.executor.windows.clone();
        self.executor.saved.insert(sequence, (certificate.digest, windows.clone()));
        self.tell(|replica, now| replica.handle_installed(now, sequence, windows));
        self.executor.stable.insert(sequence);
        self.snapshot_or_install();
    }

    /// Restarts the replica without the journal's last records. A compaction point is written at once, so it stays whole.
    pub fn roll_back(&mut self, records: usize) {
        let lost = records.min(self.appended);
        self.appended -= lost;
        self.memory.journal.truncate(self.memory.journal.len() - lost);
        // No peer reports the lost votes, so the replica may contradict them (R16).
        self.promised.clear();
        self.restart();
    }

    /// Crashes and restarts the replica. Only durable state survives.
    pub fn restart(&mut self) {
        self.executor.restart();
        let restored = (self.executor.executed, self.executor.windows.clone());
        let signer = cluster().signer(self.id).clone();
        self.memory.restart(&config(), signer, self.clock(), restored).expect("a replica's own journal must verify");
        let voted_view = self.promised.keys().map(|(_, view, _)| *view).max().unwrap_or_default();
        assert!(
            self.replica().view() >= voted_view,
            "r15: restarted in view {} after voting in view {voted_view}",
            self.replica().view()
        );
        let stable = self.memory.journal.iter().filter_map(|record| match record {
            Record::Stable(certificate) => Some(certificate.sequence),
            _ => None,
        });
        let stable = stable.max().unwrap_or_default();
        assert!(self.replica().low_watermark() >= stable, "r15: the low watermark decreased across a restart");
        (self.view, self.low) = (self.replica().view(), self.replica().low_watermark());
        self.settle();
        // The peers report no votes: any vote in this replica's name that its journal lacks was forged by the fuzzer (R16).
        let response = self.memory.empty_recovery_response().expect("a restarted replica requests recovery responses");
        let own = self.id;
        for peer in (0..4).map(ReplicaId).filter(|peer| *peer != own) {
            self.deliver(peer, response.clone());
        }
    }

    fn settle(&mut self) {
        loop {
            let at_once = self.memory.poll();
            let (view, low) = (self.replica().view(), self.replica().low_watermark());
            assert!(view >= self.view && low >= self.low, "the view or the low watermark decreased");
            (self.view, self.low) = (view, low);
            let Some(at_once) = at_once else {
                assert_eq!(self.replica().check_invariants(), Ok(()));
                return;
            };
            at_once.into_iter().for_each(|action| self.perform(action));
        }
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Broadcast(message) | Action::Send(_, message) => self.check_sent(message),
            Action::Execute(ordered) => self.executor.waiting.push_back(ordered),
            Action::TransferState(certificate) => self.executor.transfer = Some(certificate),
            Action::Stable(certificate) => drop(self.executor.stable.insert(certificate.sequence)),
            Action::Answer(..) | Action::Tell(_) => {}
        }
    }

    /// Checks an outgoing message: it must verify, contradict no earlier message, and promise only what is durable.
    fn check_sent(&mut self, message: Message) {
        if let Some((signer, promise, digest)) = promise_of_message(&message)
            && signer == self.id
        {
            let known = *self.promised.entry(promise).or_insert(digest);
            assert_eq!(known, digest, "two different messages for {promise:?}");
            let at_once = promise.0 == "pre-prepare";
            assert!(at_once || self.durable.contains(&(promise, digest)), "r15: {promise:?} was sent before it was durable");
            let opened = || self.memory.journal.iter().any(|record| matches!(record, Record::Opened(view) if *view == promise.1));
            let entered = || self.durable.iter().any(|((kind, view, _), _)| (*kind, *view) == ("new-view", promise.1));
            assert!(!at_once || opened() || entered(), "r15: a proposal in a view that is not durably opened");
            assert!(promise.2 <= self.low.plus(LOG_WINDOW), "a promise above the high watermark");
        }
        let encoded = codec::encode(&message);
        if self.verified.insert(Digest::of("sent", &[&encoded])) {
            let verdict = cluster().authenticator.verify_message(self.id, message.clone());
            assert!(verdict.is_ok(), "the replica's own {} does not verify: {:?}", message.name(), verdict.err());
        }
    }
}
