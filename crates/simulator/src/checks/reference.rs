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

/// What must come of the agreed order: the model of the store, and R8 in its simplest form.
pub struct ReferenceModel {
    domain: Domain,
    model: Model,
    members: Membership,
    window: usize,
    clients: BTreeMap<ClientId, BTreeSet<Timestamp>>,
    executed: BTreeMap<(ClientId, Timestamp), Executed>,
    /// Requests that were ordered and had no effect, by where.
    refused: BTreeSet<(ClientId, Timestamp, SequenceNumber, RequestRefusal)>,
    /// All numbers up to this one are in.
    through: SequenceNumber,
    /// The state's time after each number (R3).
    times: BTreeMap<SequenceNumber, u64>,
    /// The results that are still cached, oldest first, with what they count for, and the most bytes that may be (R8).
    cached: BTreeMap<(SequenceNumber, usize), (ClientId, Timestamp, usize)>,
    max_cached_bytes: usize,
    /// At which number a result was evicted.
    evicted: BTreeMap<(ClientId, Timestamp), SequenceNumber>,
}

/// What even an empty result counts for, in bytes.
const RESULT_OVERHEAD: usize = 32;

/// A request that took effect.
pub struct Executed {
    pub request: Digest,
    /// Its number, and its place in the batch.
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

    /// Executes the next number's batch.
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
            // Whoever is revoked has no results any more.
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

    /// The oldest results go, until the rest is within its bound.
    fn evict(&mut self) {
        let mut bytes: usize = self.cached.values().map(|(.., bytes)| bytes).sum();
        while bytes > self.max_cached_bytes {
            let Some((_, (client, timestamp, freed))) = self.cached.pop_first() else { return };
            bytes -= freed;
            self.evicted.insert((client, timestamp), self.through);
        }
    }

    /// Whether who has executed all up to this number has the result of a request no more. With the number itself it may be
    /// told once, when it comes of it.
    fn is_gone(&self, id: (ClientId, Timestamp), executed: SequenceNumber) -> bool {
        self.evicted.get(&id).is_some_and(|at| *at < executed)
    }

    /// Whether the result may be gone for who has executed as much.
    pub fn may_be_gone(&self, id: (ClientId, Timestamp), executed: SequenceNumber) -> bool {
        self.evicted.get(&id).is_some_and(|at| *at <= executed)
    }

    /// None where the number is not in yet.
    pub fn time_at(&self, sequence: SequenceNumber) -> Option<u64> {
        self.times.get(&sequence).copied()
    }

    /// An executed request that this does not know as such, nor as too old if its client has sent so many since.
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

    /// Whether a correct client may accept this. The agreed order is the witness that histories are linearizable, as a whole and for
    /// every key: an answer is the model's at its place in it, and whatever stands before that was asked before the answer came.
    pub fn check_answer(&self, completed: &Completed) -> Result<(), Violation> {
        let id = (completed.client, completed.timestamp);
        let is_right = self.executed(id.0, id.1).is_some_and(|executed| match &completed.result {
            Ok(accepted) => executed.position.0 == accepted.sequence && executed.results == accepted.results,
            Err(RequestError::ResultGone(sequence)) => executed.position.0 == *sequence && self.may_be_gone(id, self.through),
            // A correct client's requests are in order: it never reuses a timestamp, nor overtakes its window.
            Err(RequestError::Refused(_)) => false,
        });
        if is_right {
            return Ok(());
        }
        let detail = format!("client {} accepted {:?} for {}", id.0, completed.result, id.1.0);
        Err(Violation { invariant: Invariant::Linearizable, detail })
    }

    /// Whether a correct replica may say this that has executed all up to a number.
    pub fn check_reply(&self, reply: &Reply, through: SequenceNumber) -> Result<(), Violation> {
        let wrong = |what: String| {
            let detail = format!("the reply to {} of {} at {}: {what}", reply.timestamp.0, reply.client, reply.sequence);
            Err(Violation { invariant: Invariant::AnswersAreRight, detail })
        };
        if let Outcome::Refused(refusal) = &reply.outcome {
            let known = (reply.client, reply.timestamp, reply.sequence, refusal.clone());
            return if self.refused.contains(&known) { Ok(()) } else { wrong(format!("{refusal}, which is not so")) };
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
                wrong("the results are not the model's".to_owned())
            }
            Outcome::Executed(_) if self.is_gone(id, through) => wrong("the results were evicted".to_owned()),
            Outcome::ExecutedResultGone if !self.may_be_gone(id, through) => wrong("the results were not evicted".to_owned()),
            _ => Ok(()),
        }
    }
}
