//! Drives one replica with an in-memory journal and executor, and checks its invariants after every event.

use crate::cluster::{CHECKPOINT_INTERVAL, LOG_WINDOW, cluster};
use pbft_crypto::Digest;
use pbft_message::{
    ClientId, Evidence, Message, NULL_DIGEST, RecoveryResponse, ReplicaId, Request, SequenceNumber, Signed, StableCertificate,
    Verified, View, Votes, codec,
};
use pbft_protocol::Now;
use pbft_protocol::agreement::{
    Action, Config, Limits, Persist, Record, Replica, Timing, Unpersisted, UnverifiedVote, verify_records,
};
use pbft_protocol::execution::{Ordered, RequestWindow};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

/// The message type, view and sequence number for which a replica may sign only one digest.
type Promise = (&'static str, View, SequenceNumber);

pub struct Driver {
    pub id: ReplicaId,
    pub replica: Replica,
    now: Duration,
    journal: Vec<Record>,
    compaction_point: Option<usize>,
    /// The number of records written since the last compaction point.
    appended: usize,
    unpersisted: VecDeque<Unpersisted>,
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

struct Disk<'a> {
    journal: &'a mut Vec<Record>,
    /// The journal index of a compaction point that has been started but not adopted.
    compaction_point: &'a mut Option<usize>,
    appended: &'a mut usize,
    durable: &'a mut BTreeSet<(Promise, Digest)>,
    id: ReplicaId,
}

impl Persist for Disk<'_> {
    type Error = Infallible;

    fn append(&mut self, records: &[Record]) -> Result<usize, Infallible> {
        for record in records {
            self.durable.extend(promise_of_record(record));
            let read: Record = codec::decode(&codec::encode(record)).expect("an encoded record decodes");
            assert_eq!(&read, record, "replica {:?}", self.id);
            self.journal.push(read);
        }
        *self.appended += records.len();
        Ok(records.len())
    }

    fn begin_base(&mut self, records: &[Record]) -> Result<(), Infallible> {
        *self.compaction_point = Some(self.journal.len());
        self.append(records)?;
        *self.appended = 0;
        Ok(())
    }

    fn adopt_base(&mut self) -> Result<(), Infallible> {
        self.journal.drain(..self.compaction_point.take().unwrap_or(0));
        Ok(())
    }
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
            replica,
            now: Duration::ZERO,
            journal: Vec::new(),
            compaction_point: None,
            appended: 0,
            unpersisted: VecDeque::new(),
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

    fn clock(&self) -> Now {
        Now { monotonic: self.now, wall: 1_700_000_000_000_000 + self.now.as_micros() as u64 }
    }

    /// Delivers a message. As in a real node, it is dropped if it fails verification.
    pub fn deliver(&mut self, from: ReplicaId, message: Message) {
        let message: Message = codec::decode(&codec::encode(&message)).expect("an encoded message decodes");
        if let Some(vote) = UnverifiedVote::of(&message) {
            let _ = self.replica.handle_vote(self.clock(), from, vote);
            return self.settle();
        }
        let Ok(verified) = cluster().authenticator.verify_message(from, message) else { return };
        let _ = self.replica.handle_message(self.clock(), from, verified);
        self.settle();
    }

    pub fn accuse(&mut self, evidence: Evidence) {
        let accuser = ReplicaId((self.id.0 + 1) % 4);
        self.deliver(accuser, Message::Evidence(evidence));
    }

    pub fn request(&mut self, request: Signed<Request>) {
        if let Some(Ok(request)) = cluster().authenticator.verify_requests(vec![request]).pop() {
            let _ = self.replica.handle_request(self.clock(), request);
            self.settle();
        }
    }

    pub fn timeout(&mut self) {
        self.now = self.replica.poll_timeout().map_or(self.now, |at| at.max(self.now));
        self.replica.handle_timeout(self.clock());
        self.settle();
    }

    pub fn wait(&mut self, milliseconds: u64) {
        self.now += Duration::from_millis(milliseconds);
        self.replica.handle_timeout(self.clock());
        self.settle();
    }

    pub fn peer_up(&mut self, peer: ReplicaId) {
        if peer != self.id {
            self.replica.handle_peer_up(self.clock(), peer);
            self.settle();
        }
    }

    /// Makes up to `groups` pending record groups durable.
    pub fn persist(&mut self, mut groups: usize) {
        while let Some(rest) = (groups > 0).then(|| self.unpersisted.pop_front()).flatten() {
            groups -= 1;
            let mut disk = Disk {
                journal: &mut self.journal,
                compaction_point: &mut self.compaction_point,
                appended: &mut self.appended,
                durable: &mut self.durable,
                id: self.id,
            };
            let Ok((actions, position)) = rest.persist(&mut disk);
            actions.into_iter().for_each(|action| self.perform(action));
            self.replica.handle_durable(self.clock(), position);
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
            self.replica.handle_executed(self.clock(), ordered.sequence, checkpoint);
            self.settle();
        }
    }

    /// Completes the pending state transfer if there is one; otherwise saves a snapshot of the newest stable state.
    pub fn snapshot_or_install(&mut self) {
        if let Some(certificate) = self.executor.transfer.take() {
            return self.install(&certificate);
        }
        let newest = self.executor.stable.iter().rev().find(|sequence| self.executor.saved.contains_key(sequence)).copied();
        let Some(sequence) = newest.filter(|sequence| *sequence > self.executor.snapshot) else { return };
        self.replica.handle_snapshot_started(self.clock(), sequence);
        self.settle();
        self.executor.snapshot = sequence;
        self.replica.handle_snapshot(self.clock(), sequence);
        self.settle();
    }

    fn install(&mut self, certificate: &StableCertificate) {
        let sequence = certificate.sequence;
        if sequence <= self.executor.executed {
            self.replica.handle_transfer_failed(self.clock());
            return self.settle();
        }
        self.executor.waiting.clear();
        (self.executor.executed, self.executor.state) = (sequence, certificate.digest);
        let windows = self.executor.windows.clone();
        self.executor.saved.insert(sequence, (certificate.digest, windows.clone()));
        self.replica.handle_installed(self.clock(), sequence, windows);
        self.settle();
        self.executor.stable.insert(sequence);
        self.snapshot_or_install();
    }

    /// Restarts the replica without the journal's last records. A compaction point is written at once, so it stays whole.
    pub fn roll_back(&mut self, records: usize) {
        let lost = records.min(self.appended);
        self.appended -= lost;
        self.journal.truncate(self.journal.len() - lost);
        // No peer reports the lost votes, so the replica may contradict them (R16).
        self.promised.clear();
        self.restart();
    }

    /// Crashes and restarts the replica. Only durable state survives.
    pub fn restart(&mut self) {
        self.unpersisted.clear();
        self.executor.restart();
        let restored = (self.executor.executed, self.executor.windows.clone());
        let signer = cluster().signer(self.id).clone();
        self.compaction_point = None;
        let records = verify_records(&config().authenticator, self.journal.clone());
        let records = records.expect("a replica's own journal must verify");
        self.replica = Replica::recover(config(), signer, self.clock(), restored, records);
        let voted_view = self.promised.keys().map(|(_, view, _)| *view).max().unwrap_or_default();
        assert!(
            self.replica.view() >= voted_view,
            "r15: restarted in view {} after voting in view {voted_view}",
            self.replica.view()
        );
        let stable = self.journal.iter().filter_map(|record| match record {
            Record::Stable(certificate) => Some(certificate.sequence),
            _ => None,
        });
        let stable = stable.max().unwrap_or_default();
        assert!(self.replica.low_watermark() >= stable, "r15: the low watermark decreased across a restart");
        (self.view, self.low) = (self.replica.view(), self.replica.low_watermark());
        self.settle();
        // The peers report no votes: any vote in this replica's name that its journal lacks was forged by the fuzzer (R16).
        let asked = self.replica.status().asks.expect("a restarted replica requests recovery responses");
        let own = self.id;
        for peer in (0..4).map(ReplicaId).filter(|peer| *peer != own) {
            self.deliver(peer, Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() })));
        }
    }

    fn settle(&mut self) {
        loop {
            let effects = self.replica.poll_effects();
            let (view, low) = (self.replica.view(), self.replica.low_watermark());
            assert!(view >= self.view && low >= self.low, "the view or the low watermark decreased");
            (self.view, self.low) = (view, low);
            if effects.is_empty() {
                assert_eq!(self.replica.check_invariants(), Ok(()));
                return;
            }
            let (at_once, rest) = effects.split();
            if !rest.is_empty() {
                self.unpersisted.push_back(rest);
            }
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
            let opened = || self.journal.iter().any(|record| matches!(record, Record::Opened(view) if *view == promise.1));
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
