//! The reference model, which executes the agreed batches with its own client table, epochs and certified clock (R8, R22, R25).

mod answers;
mod clients;
mod clock;
mod ledger;
mod organisations;
mod policy;

use super::invariant::Invariant;
use super::situation::{Situation, Situations};
use super::store::Oracle;
use super::store::access::Access;
use super::verdict::Verdict;
use crate::service::CLOCK_OPERATION;
use clients::Clients;
use clock::Reports;
use ledger::{LedgerModel, RequestId};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{
    Amendment, Approval, Batch, Blob, Change, ClientId, ClusterAction, ClusterOperation, Configuration, Domain, Epoch,
    MembershipError, MembershipResult, PolicyRefusal, Request, RequestRefusal, SequenceNumber, Signed, Timestamp,
};
use pbft_protocol::service::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// The bytes that each cached result is charged in addition to its length.
const RESULT_OVERHEAD: usize = 32;

pub struct ReferenceModel {
    /// The domain of requests.
    pub domain: Domain,
    pub store: Oracle,
    /// The service, if it is the ledger. The store then stays empty.
    pub ledger: Option<LedgerModel>,
    /// The operations that submit a change which enough operators approved and for which a quorum was ready.
    pub valid_changes: BTreeMap<Blob, Change>,
    /// The calls of a correct client that each of its requests carries.
    pub calls: BTreeMap<RequestId, Vec<u64>>,
    configuration: Arc<Configuration>,
    /// The change that has been executed and is not yet in effect.
    pending: Option<Change>,
    /// The last sequence number of each epoch that has one, and the digest of its change.
    ends: Vec<(SequenceNumber, Digest)>,
    clients: Clients,
    /// The clients and operators after each sequence number. The last one of an epoch is also listed under the next epoch.
    authorised: BTreeMap<(Epoch, SequenceNumber), BTreeMap<ClientId, PublicKey>>,
    reports: Reports,
    windows: BTreeMap<ClientId, BTreeSet<Timestamp>>,
    executed: BTreeMap<RequestId, Executed>,
    executed_calls: BTreeSet<u64>,
    /// The requests that were ordered but refused, with the sequence number and the reason.
    refused: BTreeSet<(RequestId, SequenceNumber, RequestRefusal)>,
    /// The agreed time (R3) and the store's revision after each sequence number.
    outcomes: Vec<(u64, u64)>,
    /// The accounts and users after each sequence number.
    rights: Vec<Rc<Access>>,
    /// The cached results with their accounted size, oldest first.
    cached: BTreeMap<(SequenceNumber, usize), (RequestId, usize)>,
    /// The sequence number at which each result was evicted.
    evicted: BTreeMap<RequestId, SequenceNumber>,
    verdict: Verdict,
    situations: Situations,
}

/// A request that took effect.
pub struct Executed {
    pub request: Digest,
    /// The sequence number of its batch, and its index in the batch.
    pub position: (SequenceNumber, usize),
    /// None while it is queued for a program.
    pub results: Vec<Blob>,
}

impl ReferenceModel {
    pub fn new(configuration: Arc<Configuration>, verdict: Verdict, situations: Situations) -> Self {
        let store = Oracle::new(&configuration, verdict.clone(), situations.clone());
        let clients = Clients::new(configuration.genesis());
        Self {
            domain: *configuration.domain(),
            outcomes: vec![(0, store.model.revision())],
            rights: vec![store.model.access.clone()],
            store,
            ledger: configuration.genesis().service.program.then(|| LedgerModel::new(&configuration, verdict.clone())),
            valid_changes: BTreeMap::new(),
            calls: BTreeMap::new(),
            authorised: [((Epoch(0), SequenceNumber::GENESIS), clients.authorised())].into(),
            clients,
            configuration,
            pending: None,
            ends: Vec::new(),
            reports: Reports::default(),
            windows: BTreeMap::new(),
            executed: BTreeMap::new(),
            executed_calls: BTreeSet::new(),
            refused: BTreeSet::new(),
            cached: BTreeMap::new(),
            evicted: BTreeMap::new(),
            verdict,
            situations,
        }
    }

    /// The last sequence number that the model has executed.
    pub const fn through(&self) -> SequenceNumber {
        SequenceNumber(self.outcomes.len() as u64 - 1)
    }

    /// The epoch of the next batch.
    pub fn epoch(&self) -> Epoch {
        self.configuration.epoch()
    }

    /// The epoch that executes this sequence number, as far as the model knows.
    pub fn epoch_of(&self, sequence: SequenceNumber) -> Epoch {
        Epoch(self.ends.iter().filter(|(end, _)| *end < sequence).count() as u64)
    }

    /// The last sequence number and the change of each epoch whose change has been executed.
    pub fn ends(&self) -> &[(SequenceNumber, Digest)] {
        &self.ends
    }

    /// The agreed time after `sequence`, or `None` if the model has not executed it yet.
    pub fn time_at(&self, sequence: SequenceNumber) -> Option<u64> {
        self.outcomes.get(sequence.0 as usize).map(|(time, _)| *time)
    }

    /// The store's revision after `sequence`, or `None` if the model has not executed it yet.
    pub fn revision_at(&self, sequence: SequenceNumber) -> Option<u64> {
        self.outcomes.get(sequence.0 as usize).map(|(_, revision)| *revision)
    }

    pub fn executed(&self, client: ClientId, timestamp: Timestamp) -> Option<&Executed> {
        self.executed.get(&(client, timestamp))
    }

    /// Executes the next batch. `None` is the null request. `clock` is the latest reading of any correct replica's clock.
    pub fn execute(&mut self, batch: Option<&Batch>, clock: u64) {
        let (sequence, before) = (self.through().next(), self.time_at(self.through()).unwrap_or(0));
        let time = batch.map_or(before, |batch| batch.time().max(before + 1));
        if let Some(batch) = batch {
            self.store.begin_batch(sequence, batch.time(), time, clock);
            self.ledger.iter_mut().for_each(|ledger| ledger.begin_batch(sequence, batch.time(), time));
            (0..).zip(batch.requests()).for_each(|(index, request)| self.execute_request((sequence, index), time, request));
            self.finish_calls(sequence, time, batch.requests().len());
        }
        if let Some(ledger) = &mut self.ledger {
            ledger.record_state();
        }
        self.outcomes.push((time, self.store.model.revision()));
        self.rights.push(self.store.model.access.clone());
        self.record_authorised();
        if let Some(change) = self.pending.take_if(|_| self.ends.last().is_some_and(|(end, _)| *end == sequence)) {
            self.complete_change(&change);
            self.record_authorised();
        }
    }

    fn execute_request(&mut self, position: (SequenceNumber, usize), time: u64, request: &Signed<Request>) {
        let (id, digest) = ((request.client, request.timestamp), request.digest(&self.domain));
        if self.is_queued(id) {
            return;
        }
        let is_report = self.reports.admits(request.client, &self.configuration);
        let mut refuse = |refusal| _ = self.refused.insert((id, position.0, refusal));
        if !is_report && !self.clients.is_authorised(request.client) {
            return refuse(RequestRefusal::UnknownClient);
        }
        let (window, size) = (self.windows.entry(id.0).or_default(), self.configuration.amended().parameters.requests_in_flight);
        if window.contains(&id.1) {
            if self.executed[&id].request != digest {
                refuse(RequestRefusal::TimestampReused);
            }
            return;
        }
        if window.len() >= size && window.first().is_some_and(|lowest| id.1 <= *lowest) {
            return refuse(RequestRefusal::TooOld);
        }
        let is_permitted = !is_report && self.clients.is_permitted(id.0, request.operations.each());
        if !is_permitted {
            refuse(RequestRefusal::ReadOnly);
        }
        window.insert(id.1);
        let forgotten = (window.len() > size).then(|| window.pop_first()).flatten();
        if let Some(forgotten) = forgotten.and_then(|timestamp| self.executed.get(&(id.0, timestamp))) {
            self.cached.remove(&forgotten.position);
        }
        let results = if is_permitted { self.run(position.0, time, request) } else { Vec::new() };
        // A revoked client's results are dropped.
        self.cached.retain(|_, ((client, _), _)| self.clients.is_authorised(*client));
        if is_permitted && !self.is_queued(id) {
            self.cache(position, id, &results);
        }
        self.executed.insert(id, Executed { request: digest, position, results });
        self.evict(position.0);
        if is_report {
            self.execute_report(request, time);
        }
    }

    fn execute_report(&mut self, report: &Request, time: u64) {
        let (reading, certified) = self.reports.execute(report, &self.configuration);
        if let Some(ledger) = &mut self.ledger {
            return ledger.execute_report(report, reading, certified, time);
        }
        reading.into_iter().for_each(|reading| self.store.observe_report(reading));
        certified.into_iter().for_each(|certified| self.store.advance_clock(certified, time));
    }

    fn is_queued(&self, id: RequestId) -> bool {
        self.ledger.as_ref().is_some_and(|ledger| ledger.is_queued(id))
    }

    /// Records the results that queued requests have got in this batch, as if they came after its own `requests`.
    fn finish_calls(&mut self, sequence: SequenceNumber, time: u64, requests: usize) {
        let finished = self.ledger.as_mut().map(|ledger| ledger.end_batch(sequence, time)).unwrap_or_default();
        for (index, (id, results)) in (requests..).zip(finished) {
            if self.windows[&id.0].contains(&id.1) {
                self.cache((sequence, index), id, &results);
                self.evict(sequence);
            }
            let executed = self.executed.get_mut(&id).expect("a queued request was ordered");
            executed.position = (sequence, index);
            executed.results = results;
        }
    }

    fn cache(&mut self, position: (SequenceNumber, usize), id: RequestId, results: &[Blob]) {
        self.cached.insert(position, (id, results.iter().map(|result| result.len() + RESULT_OVERHEAD).sum()));
    }

    fn run(&mut self, sequence: SequenceNumber, time: u64, request: &Signed<Request>) -> Vec<Blob> {
        for call in self.calls.get(&(request.client, request.timestamp)).into_iter().flatten() {
            self.verdict.expect(self.executed_calls.insert(*call), Invariant::ExecutedOnceInOrder, || {
                format!("client {} signed call {call} twice, and it runs again at {sequence}", request.client)
            });
        }
        let max_result_bytes = self.configuration.amended().service.max_result_bytes;
        let context = Context { client: request.client, time, sequence, max_result_bytes };
        if let Some(result) = self.begin_change(&context, request) {
            return vec![result];
        }
        if self.suspend(&context, request) {
            return vec![ClusterOperation::DONE.into()];
        }
        if let Some(result) = self.change_policy(&context, request) {
            return vec![result];
        }
        if let Some(ledger) = &mut self.ledger {
            return ledger.execute(&context, request, request.digest(&self.domain));
        }
        let needs_several = self.store.model.access.revision > 0 && self.configuration.threshold() > 1;
        let results = request.operations.each().map(|operation| match operation {
            _ if self.clients.is_operator(request.client) && needs_several => {
                MembershipResult::Refused(MembershipError::Malformed).encode()
            }
            _ if self.clients.is_operator(request.client) => self.clients.apply(operation, &self.configuration).encode(),
            CLOCK_OPERATION => time.to_le_bytes().to_vec(),
            _ => self.store.execute(&context, operation),
        });
        results.map(Blob::from).collect()
    }

    /// The result of a request, if it is a valid change of this epoch and no other came first. Unless that is a refusal, the epoch
    /// starts to end.
    fn begin_change(&mut self, context: &Context, request: &Request) -> Option<Blob> {
        let operations = request.operations.parts();
        let [operation] = operations.as_slice() else { return None };
        let change = self.valid_changes.get(operation).filter(|change| change.epoch == self.epoch() && self.pending.is_none());
        let Some(change) = change.cloned() else {
            self.situations.reach_if(ClusterOperation::decode(operation).is_some(), Situation::InvalidChange);
            return None;
        };
        if let Some(organisation) = change.amendment.organisation()
            && let Err(error) = self.begin_change_of_organisation(organisation)
        {
            return Some(ClusterOperation::encode_refusal(&PolicyRefusal::Client(error)).into());
        }
        let end = context.sequence.0.next_multiple_of(self.configuration.amended().parameters.checkpoint_interval);
        self.ends.push((SequenceNumber(end), change.digest()));
        self.pending = Some(change);
        if let Some(ClusterOperation::Apply { action: ClusterAction::Change(signed), .. }) = ClusterOperation::decode(operation) {
            self.store.record_change(context, &signed.change, sorted_signers(&signed.approvals));
        }
        Some(ClusterOperation::DONE.into())
    }

    fn complete_change(&mut self, change: &Change) {
        let next = self.configuration.apply(change).expect("the operators approve only valid changes");
        self.situations.reach_if(next.service_version() > self.configuration.service_version(), Situation::StoreUpgraded);
        let protocols = (self.configuration.protocol_version(), next.protocol_version());
        self.situations.reach_if(matches!(protocols, (1, 2..)), Situation::FastPathSwitchedOn);
        self.situations.reach_if(matches!(protocols, (2, 3..)), Situation::RotationSwitchedOn);
        match &change.amendment {
            Amendment::Operators { add, remove, .. } => self.clients.change_operators(add, remove),
            Amendment::Organisation(change) => self.clients.change_operators(&change.add_operators, &change.remove_operators),
            _ => {}
        }
        self.store.configure(next.service_settings());
        self.configuration = Arc::new(next);
    }

    /// Evicts results until the cache is within its limit.
    fn evict(&mut self, sequence: SequenceNumber) {
        let mut bytes: usize = self.cached.values().map(|(_, bytes)| bytes).sum();
        while bytes > self.configuration.amended().parameters.max_cached_result_bytes {
            let Some((id, freed)) = self.next_to_evict().and_then(|position| self.cached.remove(&position)) else { return };
            bytes -= freed;
            self.evicted.insert(id, sequence);
        }
    }
}

fn sorted_signers(approvals: &[Approval]) -> Vec<ClientId> {
    let signers: BTreeSet<ClientId> = approvals.iter().map(|approval| approval.operator).collect();
    signers.into_iter().collect()
}
