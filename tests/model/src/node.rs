//! One correct replica in the model: the real core, its journal, and the history that the properties inspect.

use crate::scenario::{Driver, Scenario};
use crate::table::{MessageId, Table};
use crate::world::{REPLICAS, World};
use pbft_crypto::Digest;
use pbft_message::{Message, NULL_DIGEST, ReplicaId, SequenceNumber, Status, VerifiedMessage, View, batch_digest, codec};
use pbft_protocol::agreement::{Action, Alarm, MemoryDriver, Record, Replica};
use pbft_protocol::execution::Ordered;
use std::collections::{BTreeMap, BTreeSet};

/// An event at one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Event {
    /// The network delivers a message.
    Deliver(MessageId),
    /// A client requests the value with this index.
    Request(usize),
    /// The next group of records becomes durable.
    Durable,
    /// The view change timers expire.
    Timeout,
    /// The replica crashes. This many of its pending records have reached the disk.
    Crash(usize),
    /// The replica restarts from its journal.
    Recover,
}

/// A safety violation that is visible in the history of a single replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Violation {
    /// After a restart it executed a different batch, or omitted one that its journal records as committed.
    ReplayDiffers,
    /// It restarted in a view that it had durably left.
    ViewWentBack,
    /// It voted in a view that it had left.
    VotedInLeftView,
}

/// The message type, view and sequence number for which a replica may sign only one digest.
pub type Promise = (&'static str, View, SequenceNumber);

/// One replica's part of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) id: u32,
    /// Its journal is kept empty once the replica can no longer crash, so that more states are equal.
    pub(crate) memory: MemoryDriver,
    /// Number of timeouts so far.
    pub(crate) timeouts: u8,
    pub(crate) may_crash: bool,
    /// Every message sent so far. The network may deliver each any number of times.
    pub(crate) sent: BTreeSet<MessageId>,
    /// Every digest sent or persisted so far, across restarts.
    pub(crate) promises: BTreeMap<Promise, BTreeSet<Digest>>,
    /// Every digest prepared so far.
    pub(crate) prepared: BTreeMap<(View, SequenceNumber), BTreeSet<Digest>>,
    /// Every batch executed so far, with the view of its first execution.
    pub(crate) executed: BTreeMap<SequenceNumber, (Digest, View)>,
    /// The highest view for which the replica has sent a VIEW-CHANGE.
    target_view: View,
    pub(crate) crashed: bool,
    pub(crate) violations: BTreeSet<Violation>,
}

/// The shared data that a node needs to take a step.
pub(crate) struct Context<'a> {
    pub(crate) world: &'a World,
    pub(crate) scenario: &'a Scenario,
    pub(crate) table: &'a mut Table,
}

impl Node {
    pub(crate) fn new(id: u32, context: &mut Context<'_>) -> Self {
        let replica = Replica::new(context.world.config.clone(), context.world.signer(id), World::now(0));
        let mut node = Self {
            id,
            memory: MemoryDriver::new(replica),
            timeouts: 0,
            may_crash: context.scenario.crashes.contains(&id),
            sent: BTreeSet::new(),
            promises: BTreeMap::new(),
            prepared: BTreeMap::new(),
            executed: BTreeMap::new(),
            target_view: View(0),
            crashed: false,
            violations: BTreeSet::new(),
        };
        node.settle(context);
        while !node.memory.pending.is_empty() {
            node.persist(context);
        }
        node.forget_needless_journal();
        node
    }

    /// The state after `event`, or `None` if the event is impossible.
    pub(crate) fn step(&self, event: Event, context: &mut Context<'_>) -> Option<Self> {
        let mut next = self.clone();
        let now = World::now(self.timeouts);
        match event {
            Event::Deliver(id) => {
                let entry = context.table.get(id);
                // A wish that is fulfilled only shows that its sender is alive, which would multiply the states.
                if matches!(entry.message, Message::Suspect { view } if view < self.view()) {
                    return None;
                }
                // The real driver also drops messages that the core rejects.
                let _ = next.memory.replica.as_mut()?.handle_message(now, ReplicaId(entry.from), entry.verified.clone());
            }
            Event::Request(index) => {
                next.memory.replica.as_mut()?.handle_request(now, context.world.requests[index].clone()).ok()?;
            }
            Event::Durable => {
                if self.memory.pending.is_empty() || self.memory.replica.is_none() {
                    return None;
                }
                next.persist(context);
            }
            Event::Timeout => next.expire(context)?,
            Event::Crash(durable) => next.crash(durable, context)?,
            Event::Recover => next.recover(context)?,
        }
        next.settle(context);
        next.forget_needless_journal();
        Some(next)
    }

    fn forget_needless_journal(&mut self) {
        if !self.may_crash {
            self.memory.journal.clear();
        }
    }

    /// Number of records that are written but not yet acknowledged as durable.
    pub(crate) fn pending_records(&self) -> usize {
        self.memory.pending.iter().map(|group| group.records.len()).sum()
    }

    fn expire(&mut self, context: &Context<'_>) -> Option<()> {
        let later = World::now(self.timeouts + 1);
        let replica = self.memory.replica.as_mut()?;
        if self.timeouts >= context.scenario.timeouts || replica.poll_timeout()? > later.monotonic {
            return None;
        }
        self.timeouts += 1;
        replica.handle_timeout(later);
        Some(())
    }

    fn crash(&mut self, durable: usize, context: &Context<'_>) -> Option<()> {
        if !self.may_crash {
            return None;
        }
        self.memory.replica.as_ref()?;
        let written: Vec<Record> = self.memory.pending.iter().flat_map(|write| &write.records).take(durable).cloned().collect();
        self.memory.crash();
        self.note_durable(&written);
        self.memory.journal.extend(written);
        if context.scenario.driver == Driver::LosesVotes {
            let vote = |record: &Record| {
                matches!(record, Record::PrePrepare(_) | Record::Prepare(_) | Record::Prepared(_) | Record::Commit(_))
            };
            self.memory.journal.retain(|record| !vote(record));
        }
        self.crashed = true;
        Some(())
    }

    fn recover(&mut self, context: &mut Context<'_>) -> Option<()> {
        if self.memory.replica.is_some() {
            return None;
        }
        self.may_crash = false;
        let (world, now) = (context.world, World::now(self.timeouts));
        let restored = (SequenceNumber::GENESIS, world.windows());
        let left = self.memory.journal.iter().filter_map(view_of).max().unwrap_or_default();
        let replayable = replayable(&self.memory.journal);
        self.memory.restart(&world.config, world.signer(self.id), now, restored).unwrap();
        // The model never rolls a disk back, so the peers' recovery responses report no votes (R16).
        if let Some(response) = self.memory.empty_recovery_response() {
            for peer in (0..REPLICAS).filter(|peer| *peer != self.id).map(ReplicaId) {
                let verified = world.config.authenticator.verify_message(peer, response.clone()).unwrap();
                self.memory.replica.as_mut()?.handle_message(now, peer, verified).unwrap();
            }
        }
        if self.view() < left {
            self.violations.insert(Violation::ViewWentBack);
        }
        self.settle(context);
        let replica = self.memory.replica.as_mut()?;
        if replica.executed() < replayable {
            self.violations.insert(Violation::ReplayDiffers);
        }
        // A status message from a peer with no votes makes the replica send its durable but unsent messages (R15, R23).
        let status = Status {
            view: replica.view(),
            active: true,
            low_watermark: SequenceNumber::GENESIS,
            executed: replica.executed(),
            oldest_served: SequenceNumber(1),
            prepared: Vec::new(),
            committed: Vec::new(),
            asks: None,
            votes: true,
        };
        let peer = (0..REPLICAS).find(|peer| *peer != self.id)?;
        replica.handle_message(now, ReplicaId(peer), VerifiedMessage::Status(status)).unwrap();
        Some(())
    }

    /// Fires due timers and applies the replica's effects until there are none left.
    fn settle(&mut self, context: &mut Context<'_>) {
        let now = World::now(self.timeouts);
        loop {
            let Some(replica) = self.memory.replica.as_mut() else { return };
            if replica.poll_timeout().is_some_and(|due| due <= now.monotonic) {
                replica.handle_timeout(now);
            }
            let pending = self.memory.pending.len();
            let Some(at_once) = self.memory.poll() else { return };
            self.inspect_write(pending, context);
            for action in at_once {
                self.perform(action, context);
            }
            if !self.may_crash {
                while !self.memory.pending.is_empty() {
                    self.persist(context);
                }
            }
        }
    }

    /// Notes what the pending write at `index` prepares, if there is such a write.
    fn inspect_write(&mut self, index: usize, context: &mut Context<'_>) {
        let Some(write) = self.memory.pending.get_mut(index) else { return };
        assert_eq!(write.base, None, "the model saves no snapshot, so the journal is never compacted");
        for record in &write.records {
            if let Record::Prepared(entry) = record {
                self.prepared.entry((entry.view, entry.sequence)).or_default().insert(entry.digest);
            }
        }
        if context.scenario.driver == Driver::SendsBeforePersisting {
            for action in std::mem::take(&mut write.after) {
                self.perform(action, context);
            }
        }
    }

    /// Makes the next write durable, then performs the actions that waited for it (R15).
    fn persist(&mut self, context: &mut Context<'_>) {
        let Some(write) = self.memory.sync(World::now(self.timeouts)) else { return };
        self.note_durable(&write.records);
        for action in write.after {
            self.perform(action, context);
        }
    }

    fn note_durable(&mut self, records: &[Record]) {
        for record in records {
            if self.may_crash {
                assert_eq!(codec::decode(&codec::encode(record)).as_ref(), Ok(record));
            }
            match record {
                Record::Prepare(vote) => self.promise(("prepare", vote.view, vote.sequence), vote.digest),
                Record::Commit(vote) => self.promise(("commit", vote.view, vote.sequence), vote.digest),
                _ => {}
            }
        }
    }

    fn promise(&mut self, promise: Promise, digest: Digest) {
        let new = self.promises.entry(promise).or_default().insert(digest);
        if new && promise.1 < self.target_view {
            self.violations.insert(Violation::VotedInLeftView);
        }
    }

    fn perform(&mut self, action: Action, context: &mut Context<'_>) {
        match action {
            Action::Broadcast(message) => self.send(None, &message, context),
            Action::Send(to, message) => self.send(Some(to.0), &message, context),
            Action::Execute(ordered) => self.execute(&ordered),
            // No checkpoint is reached and no client listens.
            Action::Stable(_) | Action::TransferState(_) | Action::Answer(..) | Action::Tell(_) => {}
        }
    }

    fn send(&mut self, to: Option<u32>, message: &Message, context: &mut Context<'_>) {
        let digest_of = |bytes: Vec<u8>| Digest::of("promise", &[&bytes]);
        // A message sent to one replica on request could have been requested by any, so most become broadcasts.
        let to = match message {
            Message::PrePrepare { header, .. } => {
                self.promise(("pre-prepare", header.view, header.sequence), header.digest);
                None
            }
            Message::Prepare { prepare, .. } => {
                self.promise(("prepare", prepare.view, prepare.sequence), prepare.digest);
                None
            }
            Message::Commit(commit) => {
                self.promise(("commit", commit.view, commit.sequence), commit.digest);
                None
            }
            Message::ViewChange(change) => {
                self.promise(("view-change", change.view, SequenceNumber(0)), digest_of(codec::encode(change)));
                self.target_view = self.target_view.max(change.view);
                None
            }
            Message::NewView(new_view) => {
                if new_view.replica.0 == self.id {
                    self.promise(("new-view", new_view.view, SequenceNumber(0)), digest_of(codec::encode(new_view)));
                }
                None
            }
            Message::Committed { .. } => None,
            Message::Suspect { .. } if context.scenario.suspicion => None,
            Message::Evidence(_) if context.scenario.gossip => None,
            Message::Body(_) => to,
            _ => return,
        };
        let id = context.table.intern(context.world, self.id, to, message);
        self.sent.insert(id.expect("a correct replica's message must verify"));
    }

    /// Executes a batch and compares it with any execution before a restart.
    fn execute(&mut self, ordered: &Ordered) {
        let digest = ordered.body.as_ref().map_or(NULL_DIGEST, |batch| batch.digest());
        let (known, _) = *self.executed.entry(ordered.sequence).or_insert((digest, ordered.view));
        if known != digest {
            self.violations.insert(Violation::ReplayDiffers);
        }
        if let Some(replica) = self.memory.replica.as_mut() {
            replica.handle_executed(World::now(self.timeouts), ordered.sequence, None);
        }
    }

    /// The alarm that stopped the replica from voting permanently. There must be none with at most f Byzantine replicas.
    pub(crate) fn halted(&self) -> Option<Alarm> {
        self.memory.replica.as_ref().and_then(Replica::halted)
    }

    pub(crate) fn view(&self) -> View {
        self.memory.replica.as_ref().map_or(self.target_view, Replica::view)
    }
}

/// The view that a record moves its replica to.
fn view_of(record: &Record) -> Option<View> {
    match record {
        Record::ViewChange(change) => Some(change.view),
        Record::NewView(new_view) => Some(new_view.view),
        _ => None,
    }
}

/// The highest sequence number up to which the journal holds every commit certificate and batch body.
fn replayable(records: &[Record]) -> SequenceNumber {
    let body = |record: &Record| match record {
        Record::Body(body) => Some(batch_digest(body)),
        _ => None,
    };
    let bodies: BTreeSet<Digest> = records.iter().filter_map(body).chain([NULL_DIGEST]).collect();
    let committed = |record: &Record| match record {
        Record::Committed(entry) => Some((entry.sequence, entry.digest)),
        _ => None,
    };
    let committed: BTreeMap<SequenceNumber, Digest> = records.iter().filter_map(committed).collect();
    let mut last = SequenceNumber::GENESIS;
    while committed.get(&last.next()).is_some_and(|digest| bodies.contains(digest)) {
        last = last.next();
    }
    last
}
