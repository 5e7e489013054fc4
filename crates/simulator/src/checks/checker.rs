//! The checker's state, and its checks of agreement, execution and durability.

use super::accusations::Observed;
use super::invariant::{Invariant, Violation};
use super::promises::{Promises, digest_of};
use super::proposals::Proposals;
use super::rate_limits::SendHistory;
use super::recovery::{HighestVotes, Recovery};
use super::reference::ReferenceModel;
use super::suspicions::Suspicions;
use super::view_changes::AcceptedNewView;
use super::votes::{Vote, VoteKind};
use crate::genesis::dynamic_clients;
use pbft_crypto::Digest;
use pbft_message::{
    Authenticator, Batch, CheckpointState, ClientId, Domain, Genesis, NULL_DIGEST, Reply, Request, RequestState, SequenceNumber,
    Signed, Timestamp, View,
};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Limits, Record, Replica, Unpersisted};
use pbft_protocol::execution::Ordered;
use pbft_protocol::session::Completed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Observes the messages, records, executions and replies of all correct replicas and clients, and verifies them against its own
/// independent model. It keeps only the first violation.
pub struct Checker {
    pub(super) genesis: Arc<Genesis>,
    pub(super) replicas: Vec<ReplicaModel>,
    /// The digest that each replica signed for each kind of vote, view and sequence number.
    pub(super) votes: BTreeMap<(u32, VoteKind, View, SequenceNumber), Digest>,
    /// The digest committed at each sequence number.
    committed: BTreeMap<SequenceNumber, Digest>,
    /// The digest prepared at each sequence number in each view.
    pub(super) prepared: BTreeMap<(SequenceNumber, View), Digest>,
    /// The lowest view in which each sequence number has a commit certificate.
    pub(super) committed_in: BTreeMap<SequenceNumber, View>,
    pub(super) new_views: BTreeMap<View, Vec<AcceptedNewView>>,
    /// The state digest of each stable checkpoint.
    pub(super) stable: BTreeMap<SequenceNumber, Digest>,
    /// The state digest that correct replicas computed at each checkpoint.
    computed: BTreeMap<SequenceNumber, Digest>,
    /// The stable states that correct replicas computed or fetched.
    states: BTreeMap<SequenceNumber, CheckpointState>,
    batches: BTreeMap<SequenceNumber, Option<Batch>>,
    pub(super) observed: Observed,
    pub(super) send_history: SendHistory,
    /// The clients whose requests the checker sees: those in the genesis and the dynamic ones.
    clients: BTreeSet<ClientId>,
    /// The digests of all requests that clients signed.
    signed: BTreeSet<Digest>,
    pub(super) reference: ReferenceModel,
    pub(super) suspicions: Suspicions,
    pub(super) proposals: Proposals,
    pub(super) limits: Limits,
    /// The state of each replica since its last start, for those that obey recovery responses.
    pub(super) recoveries: BTreeMap<u32, Recovery>,
    /// The highest votes that each replica received since its last start.
    pub(super) received: HighestVotes,
    /// The votes in the certificates that each replica recovered from its journal.
    pub(super) certified: HighestVotes,
    /// The nonces that each replica has used in recovery queries. Each start must use a new one.
    pub(super) recovery_nonces: BTreeSet<(u32, u64)>,
    pub(super) authenticator: Authenticator,
    pub(super) domain: Domain,
    violation: Option<Violation>,
}

/// The records that one journal write made durable.
pub struct DurableGroup {
    pub records: Vec<Record>,
    /// The records of a new compaction point, written after `records`.
    pub compacted: Option<Vec<Record>>,
    /// Whether the journal now starts at the latest compaction point.
    pub adopts_compacted: bool,
}

impl DurableGroup {
    pub fn of(group: &Unpersisted) -> Self {
        let compacted = group.base().map(<[Record]>::to_vec);
        Self { records: group.records().to_vec(), compacted, adopts_compacted: group.adopts_base() }
    }
}

/// The checker's model of one replica.
#[derive(Clone, Debug, Default)]
pub struct ReplicaModel {
    pub correct: bool,
    /// The promises in all its records, including those that are not yet durable.
    pub known: Promises,
    /// The promises in its durable records.
    pub durable: Promises,
    /// The promises that will remain once the journal starts at the latest compaction point.
    pub compacted: Option<Promises>,
    /// Every vote that was ever durable. Compaction drops the votes of earlier views from the journal.
    pub voted: BTreeSet<Vote>,
    pub view: View,
    pub low: SequenceNumber,
    pub executed: SequenceNumber,
    /// The sequence number of the newest durable snapshot.
    pub saved: SequenceNumber,
    /// The highest sequence number that the replica could reach by replaying its own disk.
    pub replayable: SequenceNumber,
    /// The last executed sequence number when the latest compaction point was created.
    pub executed_at_compaction: SequenceNumber,
    /// The next sequence number to be passed to the executor.
    pub next: SequenceNumber,
    /// The view in which each recent batch was ordered.
    pub ordered_in: BTreeMap<SequenceNumber, View>,
    /// The replica has restarted and no checkpoint that it executed has become stable since, so it may still hold every body in its
    /// journal (R9).
    pub replays: bool,
}

/// The number of recent batches whose view is remembered. It exceeds the number that can await execution.
const TRACKED_VIEWS: usize = 64;

impl Checker {
    pub fn new(authenticator: &Authenticator, limits: &Limits, correct: impl Iterator<Item = bool>) -> Self {
        let genesis = authenticator.genesis().clone();
        let replicas = correct.map(|correct| ReplicaModel { correct, next: SequenceNumber(1), ..ReplicaModel::default() });
        let clients = genesis.clients.iter().chain(&genesis.operators).map(|client| client.signing_key);
        let mut checker = Self {
            replicas: replicas.collect(),
            clients: clients.chain(dynamic_clients()).collect(),
            votes: BTreeMap::new(),
            committed: BTreeMap::new(),
            prepared: BTreeMap::new(),
            committed_in: BTreeMap::new(),
            new_views: BTreeMap::new(),
            stable: BTreeMap::new(),
            computed: BTreeMap::new(),
            states: BTreeMap::new(),
            batches: BTreeMap::new(),
            observed: Observed::default(),
            send_history: SendHistory::default(),
            signed: BTreeSet::new(),
            reference: ReferenceModel::new(&genesis, *authenticator.domain()),
            suspicions: Suspicions::default(),
            proposals: Proposals::default(),
            limits: limits.clone(),
            recoveries: BTreeMap::new(),
            received: BTreeMap::new(),
            certified: BTreeMap::new(),
            recovery_nonces: BTreeSet::new(),
            authenticator: authenticator.clone(),
            domain: *authenticator.domain(),
            violation: None,
            genesis,
        };
        checker.check_domain();
        checker
    }

    pub const fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Records a violation, unless there already is one.
    pub fn fail(&mut self, invariant: Invariant, detail: impl FnOnce() -> String) {
        if self.violation.is_none() {
            self.violation = Some(Violation { invariant, detail: detail() });
        }
    }

    pub fn expect(&mut self, holds: bool, invariant: Invariant, detail: impl FnOnce() -> String) {
        if !holds {
            self.fail(invariant, detail);
        }
    }

    fn keep_violation(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.violation.get_or_insert(violation);
        }
    }

    pub fn is_correct(&self, id: u32) -> bool {
        self.replicas.get(id as usize).is_some_and(|replica| replica.correct)
    }

    /// Records that a client signed a request.
    pub fn client_signed(&mut self, request: &Signed<Request>) {
        self.signed.insert(request.digest(&self.domain));
    }

    /// Checks a result that a correct client accepted.
    pub fn client_answered(&mut self, completed: &Completed) {
        let result = self.reference.check_answer(completed);
        self.keep_violation(result);
    }

    /// Finds an executed request whose state an up-to-date replica reports wrongly.
    pub fn wrong_request_state(
        &self,
        state: impl Fn(ClientId, Timestamp) -> RequestState,
    ) -> Option<(ClientId, Timestamp, RequestState)> {
        self.reference.wrong_request_state(state)
    }

    /// Checks a batch that a correct replica passes to its executor. `latest` is the latest allowed batch time, in microseconds
    /// since 1970 (R3).
    pub fn ordered(&mut self, id: u32, ordered: &Ordered, latest: u64) {
        let sequence = ordered.sequence;
        let expected = self.replicas[id as usize].next;
        self.expect(sequence == expected, Invariant::ExecutedOnceInOrder, || {
            format!("replica {id} executes {sequence}; expected {expected}")
        });
        let model = &mut self.replicas[id as usize];
        model.next = sequence.next();
        model.ordered_in.insert(sequence, ordered.view);
        if model.ordered_in.len() > TRACKED_VIEWS {
            model.ordered_in.pop_first();
        }
        self.check_lag(id, sequence);
        self.agreed(id, sequence, digest_of(ordered.body.as_deref()));
        if self.batches.contains_key(&sequence) {
            return;
        }
        let time = ordered.body.as_ref().map_or(0, |batch| batch.time());
        self.expect(time <= latest, Invariant::TimeIsNear, || {
            format!("replica {id} executes {sequence} with time {time}; the latest allowed is {latest}")
        });
        for request in ordered.body.iter().flat_map(|batch| batch.requests()) {
            let digest = request.digest(&self.domain);
            // The client must have created the request, and the signature must be valid. For a client that a liar invented, only
            // the signature can be checked.
            let valid = || self.authenticator.verify_requests(vec![request.clone()]).iter().all(Result::is_ok);
            let is_unknown = !self.clients.contains(&request.client);
            let signed = (is_unknown || self.signed.contains(&digest)) && valid();
            self.expect(signed, Invariant::RequestsAreSigned, || {
                format!("batch {sequence} contains a request that {} never signed", request.client)
            });
        }
        self.batches.insert(sequence, ordered.body.as_ref().map(|batch| (**batch).clone()));
        while let Some(batch) = self.batches.get(&self.reference.through().next()) {
            self.reference.execute(batch.as_ref());
        }
    }

    /// Checks that all replicas commit the same digest at a sequence number.
    pub(super) fn agreed(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let agreed = *self.committed.entry(sequence).or_insert(digest);
        self.expect(agreed == digest, Invariant::Agreement, || {
            format!("replica {id} committed {} at {sequence}, but another replica committed {}", digest.short(), agreed.short())
        });
    }

    pub(super) fn agreed_digest(&self, sequence: SequenceNumber) -> Option<Digest> {
        self.committed.get(&sequence).copied()
    }

    /// The highest sequence number at which a non-null batch is committed.
    pub fn last_with_requests(&self) -> SequenceNumber {
        let last = self.committed.iter().rev().find(|(_, digest)| **digest != NULL_DIGEST);
        last.map(|(sequence, _)| *sequence).unwrap_or_default()
    }

    /// Checks a reply from a correct replica that has executed all batches up to `executed`.
    pub fn replied(&mut self, id: u32, reply: &Reply, executed: SequenceNumber) {
        let model = &self.replicas[id as usize];
        let views = model.ordered_in.get(&executed).copied().unwrap_or_default()..=model.view;
        self.expect(reply.epoch == self.domain.epoch && views.contains(&reply.view), Invariant::AnswersAreRight, || {
            format!("replica {id} replies with view {} and epoch {}; expected a view in {views:?}", reply.view, reply.epoch.0)
        });
        // Even a replica that fetched its state can reply only for batches that some correct replica has executed.
        if reply.sequence > self.reference.through() {
            return self
                .fail(Invariant::AnswersAreRight, || format!("replica {id} replies for the unknown batch {}", reply.sequence));
        }
        let result = self.reference.check_reply(reply, executed);
        self.keep_violation(result);
    }

    /// Checks the state digest that a correct replica computed at a checkpoint.
    pub fn computed(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let known = *self.computed.entry(sequence).or_insert(digest);
        self.expect(known == digest, Invariant::SameState, || {
            format!("replica {id} computed state {} at {sequence}, but another replica computed {}", digest.short(), known.short())
        });
    }

    /// Checks a stable state that a correct replica computed or fetched.
    pub fn state(&mut self, state: &CheckpointState) {
        let before = self.states.range(..state.sequence).next_back().map(|(_, before)| before.clone());
        if let Some(before) = before {
            let between = self.committed.range(before.sequence.next()..=state.sequence);
            let only_nulls = between.clone().count() as u64 == state.sequence.above(before.sequence)
                && between.into_iter().all(|(_, digest)| *digest == NULL_DIGEST);
            let same =
                (state.service_root, state.clients_root, state.time) == (before.service_root, before.clients_root, before.time);
            self.expect(!only_nulls || same, Invariant::NullChangesNothing, || {
                format!(
                    "the state changed from {} to {}, although only null requests were executed",
                    before.sequence, state.sequence
                )
            });
        }
        if let Some(time) = self.reference.time_at(state.sequence) {
            self.expect(state.time == time, Invariant::SameState, || {
                format!("the state at {} has time {}, but the batches give {time}", state.sequence, state.time)
            });
        }
        self.states.insert(state.sequence, state.clone());
    }

    /// Runs the cheap checks after every event of a correct replica.
    pub fn observe(&mut self, id: u32, replica: &Replica) {
        let model = &mut self.replicas[id as usize];
        let (view, low, executed) = (replica.view(), replica.low_watermark(), replica.executed());
        let went_back = view < model.view || low < model.low || executed < model.executed;
        let before = (model.view, model.low, model.executed);
        let moved = low != model.low;
        (model.view, model.low, model.executed) = (view, low, executed);
        self.expect(!went_back, Invariant::NothingGoesBack, || {
            format!("replica {id} went back from {before:?} to view {view}, h {low}, executed {executed}")
        });
        if moved {
            let proven = replica.stable_certificate().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
            self.expect(proven == low, Invariant::WatermarksFollowCertificates, || {
                format!("replica {id} has h {low} with a certificate for {proven}")
            });
        }
        self.expect_faulty_primary_suspected(id, replica);
        if let Some(alarm) = replica.halted() {
            self.alarm(id, view, alarm);
        }
    }

    /// Checks the records that a correct replica asks to make durable.
    pub fn recorded(&mut self, id: u32, unpersisted: &Unpersisted, replica: &Replica) {
        for record in unpersisted.records() {
            self.record(id, record, replica);
            self.replicas[id as usize].known.extend(id, std::slice::from_ref(record));
        }
        if unpersisted.records().iter().any(|record| matches!(record, Record::ViewChange(_) | Record::NewView(_))) {
            let mut other = replica.clone();
            other.handle_snapshot_started(Now { monotonic: Duration::ZERO, wall: 0 }, replica.low_watermark());
            self.check_compaction(id, &other.poll_effects().split().1);
        }
        let Some(promises) = self.check_compaction(id, unpersisted) else { return };
        let model = &mut self.replicas[id as usize];
        (model.known, model.executed_at_compaction) = (promises, replica.executed());
    }

    /// If the group has a compaction point, checks that it keeps all binding promises and returns them.
    fn check_compaction(&mut self, id: u32, unpersisted: &Unpersisted) -> Option<Promises> {
        let promises = Promises::of(id, unpersisted.base()?);
        let lost = self.replicas[id as usize].known.lost_in(&promises);
        if let Some(lost) = lost {
            self.fail(Invariant::TransferForgetsNothing, || format!("after compacting the journal of replica {id}, {lost}"));
        }
        Some(promises)
    }

    /// Updates the model after a journal write, and checks what depends on it.
    pub fn durable(&mut self, id: u32, written: &DurableGroup) {
        let records = &written.records;
        let model = &mut self.replicas[id as usize];
        model.durable.extend(id, records);
        if let Some(compacted) = &mut model.compacted {
            compacted.extend(id, records);
        }
        if let Some(compacted) = &written.compacted {
            model.compacted = Some(Promises::of(id, compacted));
        }
        if written.adopts_compacted
            && let Some(compacted) = model.compacted.take()
        {
            model.durable = compacted;
            // The compaction point may omit certificates of unexecuted batches, which peers can send again.
            let required = model.replayable.min(model.executed_at_compaction);
            model.replayable = model.saved;
            let reached = model.durable.replayed_from(model.saved);
            self.expect(reached >= required, Invariant::Recovers, || {
                format!("the compacted journal of replica {id} replays up to {reached}; expected {required}")
            });
        }
        let model = &mut self.replicas[id as usize];
        model.replayable = model.durable.replayed_from(model.replayable);
        let votes: Vec<Vote> = Promises::of(id, records).votes.into_iter().collect();
        votes.into_iter().for_each(|vote| self.voted(id, vote));
        for record in records {
            if let Record::Committed(certificate) = record {
                self.check_holders(id, certificate.sequence, certificate.digest);
            }
        }
    }

    fn voted(&mut self, id: u32, vote: Vote) {
        self.replicas[id as usize].voted.insert(vote);
        self.vote(id, vote);
    }

    /// Records a vote and checks that it contradicts no earlier vote of the replica.
    pub(super) fn vote(&mut self, id: u32, vote: Vote) {
        let known = *self.votes.entry((id, vote.kind, vote.view, vote.sequence)).or_insert(vote.digest);
        self.expect(known == vote.digest, Invariant::NoContradiction, || {
            format!(
                "replica {id} signs {:?} in view {} at {} for {} and for {}",
                vote.kind,
                vote.view,
                vote.sequence,
                known.short(),
                vote.digest.short()
            )
        });
    }

    /// Checks that a correct replica that restarted from `records` has lost nothing durable.
    pub fn recovered(&mut self, id: u32, records: &[Record], replica: &Replica, executed: SequenceNumber) {
        self.observed.forget(id);
        self.clock_restarted(id);
        self.proposals.restarted(id);
        let promises = Promises::of(id, records);
        let model = &self.replicas[id as usize];
        if let Some(lost) = model.durable.lost_in(&promises) {
            self.fail(Invariant::Recovers, || format!("after replica {id} restarted, {lost}"));
        }
        promises.votes.iter().for_each(|vote| self.voted(id, *vote));
        let view = replica.view();
        let promised = promises.view();
        self.expect(view >= promised, Invariant::NothingGoesBack, || {
            format!("replica {id} restarted in view {view}, although it had promised view {promised}")
        });
        let (low, stable) = (replica.low_watermark(), promises.stable);
        self.expect(low >= stable, Invariant::NothingGoesBack, || {
            format!("replica {id} restarted with h {low}, although {stable} was stable")
        });
        let (replayable, before) = (promises.replayed_from(executed), self.replicas[id as usize].replayable);
        self.expect(replayable >= before, Invariant::Recovers, || {
            format!("replica {id} can replay up to {replayable} after a restart, but could replay up to {before} before")
        });
        let model = &mut self.replicas[id as usize];
        (model.saved, model.replayable) = (executed, replayable);
        model.known = promises.clone();
        model.durable = promises;
        model.compacted = None;
        (model.view, model.low, model.executed) = (view, low, executed);
        model.next = executed.next();
        model.replays = true;
    }

    /// Checks that an idle replica could reach `executed` again by replaying its own disk.
    pub fn expect_replayable(&mut self, id: u32, executed: SequenceNumber) {
        let replayable = self.replicas[id as usize].replayable;
        self.expect(replayable >= executed, Invariant::Recovers, || {
            format!("replica {id} has executed {executed}, but its disk replays only up to {replayable}")
        });
    }

    /// Records that a replica's snapshot is durable.
    pub fn saved(&mut self, id: u32, sequence: SequenceNumber) {
        let model = &mut self.replicas[id as usize];
        model.saved = model.saved.max(sequence);
        model.replayable = model.durable.replayed_from(model.replayable.max(sequence));
    }

    /// Checks that a state that a correct replica installed is ahead of its own.
    pub fn installed(&mut self, id: u32, sequence: SequenceNumber) {
        *self.suspicions.installs.entry(id).or_default() += 1;
        let next = self.replicas[id as usize].next;
        self.expect(sequence >= next, Invariant::TransferForgetsNothing, || {
            format!("replica {id} installs the state at {sequence}, although its next batch is {next}")
        });
        self.replicas[id as usize].next = sequence.next();
    }
}
