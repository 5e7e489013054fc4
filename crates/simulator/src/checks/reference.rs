//! The reference model, which executes the agreed batches and checks replies against the results.

use super::invariant::{Invariant, Violation};
use super::membership::Membership;
use crate::service::CLOCK_OPERATION;
use pbft_crypto::Digest;
use pbft_message::{
    Batch, Blob, ClientId, Domain, Genesis, Outcome, Reply, RequestRefusal, RequestState, SequenceNumber, Timestamp,
};
use pbft_protocol::session::{Completed, RequestError};
use pbft_services::kv::{Model, Operation};
use std::collections::{BTreeMap, BTreeSet};

/// A model of the key-value store, with a minimal implementation of the client table (R8).
pub struct ReferenceModel {
    domain: Domain,
    model: Model,
    members: Membership,
    window: usize,
    clients: BTreeMap<ClientId, BTreeSet<Timestamp>>,
    executed: BTreeMap<(ClientId, Timestamp), Executed>,
    /// The requests that were ordered but refused, with the sequence number and the reason.
    refused: BTreeSet<(ClientId, Timestamp, SequenceNumber, RequestRefusal)>,
    /// The last sequence number that the model has executed.
    through: SequenceNumber,
    /// The agreed time after each sequence number (R3).
    times: BTreeMap<SequenceNumber, u64>,
    /// The cached results with their accounted size, oldest first (R8).
    cached: BTreeMap<(SequenceNumber, usize), (ClientId, Timestamp, usize)>,
    max_cached_bytes: usize,
    /// The sequence number at which each result was evicted.
    evicted: BTreeMap<(ClientId, Timestamp), SequenceNumber>,
}

/// The bytes that each cached result is charged in addition to its length.
const RESULT_OVERHEAD: usize = 32;

/// A request that took effect.
pub struct Executed {
    pub request: Digest,
    /// The sequence number of its batch, and its index in the batch.
    pub position: (SequenceNumber, usize),
    pub results: Vec<Blob>,
}

impl ReferenceModel {
    pub fn new(genesis: &Genesis, domain: Domain) -> Self {
        Self {
            domain,
            model: Model::new(&genesis.service),
            members: Membership::new(genesis),
            window: genesis.parameters.requests_in_flight,
            clients: BTreeMap::new(),
            executed: BTreeMap::new(),
            refused: BTreeSet::new(),
            through: SequenceNumber::GENESIS,
            times: BTreeMap::new(),
            cached: BTreeMap::new(),
            max_cached_bytes: genesis.parameters.max_cached_result_bytes,
            evicted: BTreeMap::new(),
        }
    }

    pub const fn through(&self) -> SequenceNumber {
        self.through
    }

    /// Executes the next batch. `None` is the null request.
    pub fn execute(&mut self, batch: Option<&Batch>) {
        let time = self.time_at(self.through).unwrap_or(0);
        self.through = self.through.next();
        let now = batch.map_or(time, |batch| batch.time().max(time + 1));
        self.times.insert(self.through, now);
        for (index, request) in batch.into_iter().flat_map(|batch| batch.requests()).enumerate() {
            let (client, timestamp) = (request.client, request.timestamp);
            let digest = request.digest(&self.domain);
            let mut refuse = |refusal| _ = self.refused.insert((client, timestamp, self.through, refusal));
            if !self.members.is_authorised(client) {
                refuse(RequestRefusal::UnknownClient);
                continue;
            }
            let remembered = self.clients.entry(client).or_default();
            if remembered.contains(&timestamp) {
                if self.executed[&(client, timestamp)].request != digest {
                    refuse(RequestRefusal::TimestampReused);
                }
                continue;
            }
            if remembered.len() >= self.window && remembered.first().is_some_and(|lowest| timestamp <= *lowest) {
                refuse(RequestRefusal::TooOld);
                continue;
            }
            let is_permitted = self.members.is_permitted(client, request.operations.each());
            if !is_permitted {
                refuse(RequestRefusal::ReadOnly);
            }
            remembered.insert(timestamp);
            let forgotten = if remembered.len() > self.window { remembered.pop_first() } else { None };
            if let Some(forgotten) = forgotten {
                self.cached.remove(&self.executed[&(client, forgotten)].position);
            }
            let is_operator = self.members.is_operator(client);
            let results = request.operations.each().filter(|_| is_permitted).map(|operation| match Operation::decode(operation) {
                _ if is_operator => Blob::from(self.members.apply(operation).encode()),
                _ if operation == CLOCK_OPERATION => Blob::from(now.to_le_bytes().as_slice()),
                Ok(operation) => Blob::from(self.model.apply(&operation).encode()),
                Err(_) => Blob::default(),
            });
            let results: Vec<Blob> = results.collect();
            // A revoked client's results are dropped.
            self.cached.retain(|_, (client, ..)| self.members.is_authorised(*client));
            let executed = Executed { request: digest, position: (self.through, index), results };
            let bytes = executed.results.iter().map(|result| result.len() + RESULT_OVERHEAD).sum();
            if is_permitted {
                self.cached.insert(executed.position, (client, timestamp, bytes));
            }
            self.executed.insert((client, timestamp), executed);
            self.evict();
        }
    }

    /// Evicts the oldest results until the cache is within its limit.
    fn evict(&mut self) {
        let mut bytes: usize = self.cached.values().map(|(.., bytes)| bytes).sum();
        while bytes > self.max_cached_bytes {
            let Some((_, (client, timestamp, freed))) = self.cached.pop_first() else { return };
            bytes -= freed;
            self.evicted.insert((client, timestamp), self.through);
        }
    }

    /// Whether a replica at `executed` must have evicted the result. It may still send a result that this very batch evicts.
    fn is_gone(&self, id: (ClientId, Timestamp), executed: SequenceNumber) -> bool {
        self.evicted.get(&id).is_some_and(|at| *at < executed)
    }

    /// Whether a replica at `executed` may have evicted the result.
    pub fn may_be_gone(&self, id: (ClientId, Timestamp), executed: SequenceNumber) -> bool {
        self.evicted.get(&id).is_some_and(|at| *at <= executed)
    }

    /// The agreed time after `sequence`, or `None` if the model has not executed it yet.
    pub fn time_at(&self, sequence: SequenceNumber) -> Option<u64> {
        self.times.get(&sequence).copied()
    }

    /// Finds an executed request that `state` misreports. Requests that have left their client's window must be too old.
    pub fn wrong_request_state(
        &self,
        state: impl Fn(ClientId, Timestamp) -> RequestState,
    ) -> Option<(ClientId, Timestamp, RequestState)> {
        let mut states = self.executed.iter().map(|((client, timestamp), executed)| {
            let remembered = self.clients.get(client).is_some_and(|remembered| remembered.contains(timestamp));
            let state = state(*client, *timestamp);
            let is_right = match &state {
                RequestState::Executed { sequence, request, .. } => {
                    remembered && (*sequence, *request) == (executed.position.0, executed.request)
                }
                RequestState::TooOld => !remembered,
                RequestState::UnknownClient => !self.members.is_authorised(*client),
                RequestState::NotExecuted => false,
            };
            (is_right, (*client, *timestamp, state))
        });
        states.find(|(is_right, _)| !is_right).map(|(_, state)| state)
    }

    pub fn executed(&self, client: ClientId, timestamp: Timestamp) -> Option<&Executed> {
        self.executed.get(&(client, timestamp))
    }

    /// Checks a result that a correct client accepted.
    ///
    /// The agreed order proves that the history is linearizable: each result equals the model's at its position, and every earlier
    /// request was submitted before the reply arrived.
    pub fn check_answer(&self, completed: &Completed) -> Result<(), Violation> {
        let id = (completed.client, completed.timestamp);
        let is_right = self.executed(id.0, id.1).is_some_and(|executed| match &completed.result {
            Ok(accepted) => executed.position.0 == accepted.sequence && executed.results == accepted.results,
            Err(RequestError::ResultGone(sequence)) => executed.position.0 == *sequence && self.may_be_gone(id, self.through),
            // A correct client is never refused: it neither reuses a timestamp nor exceeds its window.
            Err(RequestError::Refused(_)) => false,
        });
        if is_right {
            return Ok(());
        }
        let detail = format!("client {} accepted {:?} for {}", id.0, completed.result, id.1.0);
        Err(Violation { invariant: Invariant::Linearizable, detail })
    }

    /// Checks a reply from a correct replica that has executed all batches up to `through`.
    pub fn check_reply(&self, reply: &Reply, through: SequenceNumber) -> Result<(), Violation> {
        let wrong = |what: String| {
            let detail = format!("the reply to {} of {} at {}: {what}", reply.timestamp.0, reply.client, reply.sequence);
            Err(Violation { invariant: Invariant::AnswersAreRight, detail })
        };
        if let Outcome::Refused(refusal) = &reply.outcome {
            let known = (reply.client, reply.timestamp, reply.sequence, refusal.clone());
            return if self.refused.contains(&known) { Ok(()) } else { wrong(format!("the model did not refuse it ({refusal})")) };
        }
        let Some(executed) = self.executed(reply.client, reply.timestamp) else {
            return wrong("it was not executed".to_owned());
        };
        if executed.request != reply.request || executed.position.0 != reply.sequence {
            return wrong(format!("another request was executed at {}", executed.position.0));
        }
        let id = (reply.client, reply.timestamp);
        match &reply.outcome {
            Outcome::Executed(results) if executed.results.is_empty() || results.parts() != executed.results => {
                wrong("the results differ from the model's".to_owned())
            }
            Outcome::Executed(_) if self.is_gone(id, through) => wrong("the results were evicted".to_owned()),
            Outcome::ExecutedResultGone if !self.may_be_gone(id, through) => wrong("the results were not evicted".to_owned()),
            _ => Ok(()),
        }
    }
}
