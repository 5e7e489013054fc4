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

/// Watches all correct replicas and clients of a run, from outside: it sees what they say, record, execute and answer, and
/// works out by itself what follows from it. It stops at the first violation.
pub struct Checker {
    pub(super) genesis: Arc<Genesis>,
    pub(super) replicas: Vec<ReplicaModel>,
    /// Once only for each: who voted, in which kind, for which view and number, and for what.
    pub(super) votes: BTreeMap<(u32, VoteKind, View, SequenceNumber), Digest>,
    /// 1: what is committed at each number.
    committed: BTreeMap<SequenceNumber, Digest>,
    /// 2.
    pub(super) prepared: BTreeMap<(SequenceNumber, View), Digest>,
    /// 11: the lowest view in which each number is certified as committed.
    pub(super) committed_in: BTreeMap<SequenceNumber, View>,
    pub(super) new_views: BTreeMap<View, Vec<AcceptedNewView>>,
    /// 16.
    pub(super) stable: BTreeMap<SequenceNumber, Digest>,
    /// 15.
    computed: BTreeMap<SequenceNumber, Digest>,
    /// 19.
    states: BTreeMap<SequenceNumber, CheckpointState>,
    batches: BTreeMap<SequenceNumber, Option<Batch>>,
    pub(super) observed: Observed,
    pub(super) send_history: SendHistory,
    /// All whose requests are known: those of the genesis, and the strangers.
    clients: BTreeSet<ClientId>,
    /// 18: the digests of all requests that clients signed.
    signed: BTreeSet<Digest>,
    pub(super) reference: ReferenceModel,
    pub(super) suspicions: Suspicions,
    pub(super) proposals: Proposals,
    pub(super) limits: Limits,
    /// Of replicas that came back from a disk, those that lie aside.
    pub(super) recoveries: BTreeMap<u32, Recovery>,
    pub(super) received: HighestVotes,
    /// Those of them that stand in certificates which a replica had when it started again.
    pub(super) certified: HighestVotes,
    /// What replicas asked with that came back: each time with another number.
    pub(super) recovery_nonces: BTreeSet<(u32, u64)>,
    pub(super) authenticator: Authenticator,
    pub(super) domain: Domain,
    violation: Option<Violation>,
}

/// What became durable together.
pub struct DurableGroup {
    pub records: Vec<Record>,
    /// Behind these.
    pub compacted: Option<Vec<Record>>,
    pub adopts_compacted: bool,
}

impl DurableGroup {
    pub fn of(group: &Unpersisted) -> Self {
        let compacted = group.base().map(<[Record]>::to_vec);
        Self { records: group.records().to_vec(), compacted, adopts_compacted: group.adopts_base() }
    }
}

/// A replica as the checker knows it.
#[derive(Clone, Debug, Default)]
pub struct ReplicaModel {
    pub correct: bool,
    /// What its records say, those included that are on their way to the disk.
    pub known: Promises,
    /// What is on the disk for certain.
    pub durable: Promises,
    /// What will be, once the journal begins with the base that was written last.
    pub compacted: Option<Promises>,
    /// All votes that ever were: of those in views that it left, a journal that begins anew keeps none.
    pub voted: BTreeSet<Vote>,
    pub view: View,
    pub low: SequenceNumber,
    pub executed: SequenceNumber,
    /// Its newest snapshot that is durable, and what it can execute up to from its disk alone.
    pub saved: SequenceNumber,
    pub replayable: SequenceNumber,
    /// What it had executed when it made the journal's next base.
    pub executed_at_compaction: SequenceNumber,
    /// The next number to be handed to the executor.
    pub next: SequenceNumber,
    /// In which views the last ones were.
    pub ordered_in: BTreeMap<SequenceNumber, View>,
    /// It came back, and no checkpoint that it had executed has become stable since: it may hold all that its journal did (R9).
    pub replays: bool,
}

/// Of so many numbers it is known in which view they were executed: more than may be under way.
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

    /// Keeps the first violation.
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

    /// A client signed a request.
    pub fn client_signed(&mut self, request: &Signed<Request>) {
        self.signed.insert(request.digest(&self.domain));
    }

    /// What a correct client accepts.
    pub fn client_answered(&mut self, completed: &Completed) {
        let result = self.reference.check_answer(completed);
        self.keep_violation(result);
    }

    /// What a replica that has executed everything says of an executed request, if it is wrong.
    pub fn wrong_request_state(
        &self,
        state: impl Fn(ClientId, Timestamp) -> RequestState,
    ) -> Option<(ClientId, Timestamp, RequestState)> {
        self.reference.wrong_request_state(state)
    }

    /// A correct replica hands a batch to its executor.
    /// `latest` is the latest time that a batch may have, in microseconds since 1970 (R3).
    pub fn ordered(&mut self, id: u32, ordered: &Ordered, latest: u64) {
        let sequence = ordered.sequence;
        let expected = self.replicas[id as usize].next;
        self.expect(sequence == expected, Invariant::ExecutedOnceInOrder, || {
            format!("replica {id} executes {sequence} where {expected} is next")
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
            format!("replica {id} executes {sequence} of the time {time}, where {latest} is the latest")
        });
        for request in ordered.body.iter().flat_map(|batch| batch.requests()) {
            let digest = request.digest(&self.domain);
            // The client made it, and it still has its signature. Of one that a liar made up only that is known.
            let valid = || self.authenticator.verify_requests(vec![request.clone()]).iter().all(Result::is_ok);
            let is_unknown = !self.clients.contains(&request.client);
            let signed = (is_unknown || self.signed.contains(&digest)) && valid();
            self.expect(signed, Invariant::RequestsAreSigned, || {
                format!("at {sequence} stands a request that {} never signed", request.client)
            });
        }
        self.batches.insert(sequence, ordered.body.as_ref().map(|batch| (**batch).clone()));
        while let Some(batch) = self.batches.get(&self.reference.through().next()) {
            self.reference.execute(batch.as_ref());
        }
    }

    /// Everybody who says what is committed at a number says the same.
    pub(super) fn agreed(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let agreed = *self.committed.entry(sequence).or_insert(digest);
        self.expect(agreed == digest, Invariant::Agreement, || {
            format!("replica {id} has {} committed at {sequence}, another one {}", digest.short(), agreed.short())
        });
    }

    pub(super) fn agreed_digest(&self, sequence: SequenceNumber) -> Option<Digest> {
        self.committed.get(&sequence).copied()
    }

    /// The last number at which a batch with requests is committed.
    pub fn last_with_requests(&self) -> SequenceNumber {
        let last = self.committed.iter().rev().find(|(_, digest)| **digest != NULL_DIGEST);
        last.map(|(sequence, _)| *sequence).unwrap_or_default()
    }

    /// A correct replica that has executed all up to a number answers a client.
    pub fn replied(&mut self, id: u32, reply: &Reply, executed: SequenceNumber) {
        let model = &self.replicas[id as usize];
        let views = model.ordered_in.get(&executed).copied().unwrap_or_default()..=model.view;
        self.expect(reply.epoch == self.domain.epoch && views.contains(&reply.view), Invariant::AnswersAreRight, || {
            format!("replica {id} answers from view {} and epoch {}; its views were {views:?}", reply.view, reply.epoch.0)
        });
        // A state that was fetched answers for numbers that nobody executed under the checker's eyes yet.
        if reply.sequence > self.reference.through() {
            return self
                .fail(Invariant::AnswersAreRight, || format!("replica {id} answers from {}, which is not known", reply.sequence));
        }
        let result = self.reference.check_reply(reply, executed);
        self.keep_violation(result);
    }

    /// A correct replica's executor came to this state at a checkpoint.
    pub fn computed(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let known = *self.computed.entry(sequence).or_insert(digest);
        self.expect(known == digest, Invariant::SameState, || {
            format!("replica {id} computes {} at {sequence}, another one {}", digest.short(), known.short())
        });
    }

    /// A stable state that a correct replica computed or fetched.
    pub fn state(&mut self, state: &CheckpointState) {
        let before = self.states.range(..state.sequence).next_back().map(|(_, before)| before.clone());
        if let Some(before) = before {
            let between = self.committed.range(before.sequence.next()..=state.sequence);
            let only_nulls = between.clone().count() as u64 == state.sequence.above(before.sequence)
                && between.into_iter().all(|(_, digest)| *digest == NULL_DIGEST);
            let same =
                (state.service_root, state.clients_root, state.time) == (before.service_root, before.clients_root, before.time);
            self.expect(!only_nulls || same, Invariant::NullChangesNothing, || {
                format!("from {} to {} only null requests were executed, and the state changed", before.sequence, state.sequence)
            });
        }
        if let Some(time) = self.reference.time_at(state.sequence) {
            self.expect(state.time == time, Invariant::SameState, || {
                format!("the state at {} has time {}, where the batches give {time}", state.sequence, state.time)
            });
        }
        self.states.insert(state.sequence, state.clone());
    }

    /// After every event of a correct replica.
    pub fn observe(&mut self, id: u32, replica: &Replica) {
        let model = &mut self.replicas[id as usize];
        let (view, low, executed) = (replica.view(), replica.low_watermark(), replica.executed());
        let went_back = view < model.view || low < model.low || executed < model.executed;
        let before = (model.view, model.low, model.executed);
        let moved = low != model.low;
        (model.view, model.low, model.executed) = (view, low, executed);
        self.expect(!went_back, Invariant::NothingGoesBack, || {
            format!("replica {id} is at view {view}, h {low}, executed {executed} after {before:?}")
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

    /// A correct replica wants these records to be made durable. `low` is its h.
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

    /// What a replica's journal is to begin with from now on, or would if a snapshot were begun now, is all that binds it.
    fn check_compaction(&mut self, id: u32, unpersisted: &Unpersisted) -> Option<Promises> {
        let promises = Promises::of(id, unpersisted.base()?);
        let lost = self.replicas[id as usize].known.lost_in(&promises);
        if let Some(lost) = lost {
            self.fail(Invariant::TransferForgetsNothing, || format!("replica {id}'s journal is to begin anew, and {lost}"));
        }
        Some(promises)
    }

    /// They are durable.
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
            // Of what it had not executed the base may lack certificates that others must give again.
            let required = model.replayable.min(model.executed_at_compaction);
            model.replayable = model.saved;
            let reached = model.durable.replayed_from(model.saved);
            self.expect(reached >= required, Invariant::Recovers, || {
                format!(
                    "the journal of replica {id} begins anew with what is executed up to {reached}, and had what was up to {required}"
                )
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

    /// No replica votes twice.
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

    /// A correct replica came back with these records on its disk, and these numbers.
    pub fn recovered(&mut self, id: u32, records: &[Record], replica: &Replica, executed: SequenceNumber) {
        self.observed.forget(id);
        self.clock_restarted(id);
        self.proposals.restarted(id);
        let promises = Promises::of(id, records);
        let model = &self.replicas[id as usize];
        if let Some(lost) = model.durable.lost_in(&promises) {
            self.fail(Invariant::Recovers, || format!("replica {id} comes back, and {lost}"));
        }
        promises.votes.iter().for_each(|vote| self.voted(id, *vote));
        let view = replica.view();
        let promised = promises.view();
        self.expect(view >= promised, Invariant::NothingGoesBack, || {
            format!("replica {id} comes back in view {view}, though it promised {promised}")
        });
        let (low, stable) = (replica.low_watermark(), promises.stable);
        self.expect(low >= stable, Invariant::NothingGoesBack, || {
            format!("replica {id} comes back with h {low}, though {stable} was stable")
        });
        let (replayable, before) = (promises.replayed_from(executed), self.replicas[id as usize].replayable);
        self.expect(replayable >= before, Invariant::Recovers, || {
            format!("replica {id} comes back with what it executes up to {replayable}, and had what it executed up to {before}")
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

    /// A replica at rest has executed all up to this number, and could do so again from its disk alone.
    pub fn expect_replayable(&mut self, id: u32, executed: SequenceNumber) {
        let replayable = self.replicas[id as usize].replayable;
        self.expect(replayable >= executed, Invariant::Recovers, || {
            format!("replica {id} has executed {executed}, and its disk leads no further than {replayable}")
        });
    }

    /// A replica's snapshot is durable.
    pub fn saved(&mut self, id: u32, sequence: SequenceNumber) {
        let model = &mut self.replicas[id as usize];
        model.saved = model.saved.max(sequence);
        model.replayable = model.durable.replayed_from(model.replayable.max(sequence));
    }

    /// A correct replica installed a state.
    pub fn installed(&mut self, id: u32, sequence: SequenceNumber) {
        *self.suspicions.installs.entry(id).or_default() += 1;
        let next = self.replicas[id as usize].next;
        self.expect(sequence >= next, Invariant::TransferForgetsNothing, || {
            format!("replica {id} installs the state at {sequence}, though {next} is next")
        });
        self.replicas[id as usize].next = sequence.next();
    }
}
