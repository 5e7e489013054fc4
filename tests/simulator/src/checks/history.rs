//! Follows what spans epochs: the chain of hand-offs, the agreed batches, and the states and results that they give.

use super::invariant::Invariant;
use super::reference::ReferenceModel;
use super::situation::{Situation, Situations};
use super::verdict::Verdict;
use crate::genesis::dynamic_clients;
use pbft_crypto::Digest;
use pbft_message::{Authenticator, Batch, Chain, CheckpointState, ClientId, Epoch, Request, SequenceNumber, Signed};
use pbft_protocol::execution::Ordered;
use std::collections::{BTreeMap, BTreeSet};

/// The one history on which all correct replicas and clients must agree.
pub struct History {
    /// The longest chain that anyone has verified.
    pub chain: Chain,
    pub reference: ReferenceModel,
    /// The batches that correct replicas passed to their executors, void ones included.
    batches: BTreeMap<(Epoch, SequenceNumber), Option<Batch>>,
    /// The stable states that correct replicas computed or fetched.
    states: BTreeMap<SequenceNumber, CheckpointState>,
    /// The clients whose requests the history sees: those in the genesis and the dynamic ones.
    clients: BTreeSet<ClientId>,
    /// The digests of all requests that clients signed.
    signed: BTreeSet<Digest>,
    verdict: Verdict,
    situations: Situations,
}

impl History {
    pub fn new(chain: Chain, verdict: Verdict, situations: Situations) -> Self {
        let genesis = chain.head().genesis();
        let clients = genesis.clients.iter().chain(&genesis.operators).map(|client| client.signing_key);
        Self {
            clients: clients.chain(dynamic_clients()).collect(),
            reference: ReferenceModel::new(chain.head().clone(), verdict.clone(), situations.clone()),
            batches: BTreeMap::new(),
            states: BTreeMap::new(),
            signed: BTreeSet::new(),
            chain,
            verdict,
            situations,
        }
    }

    /// Checks a chain that a replica or client has verified against the epochs of the reference model (R22).
    pub fn adopted(&mut self, chain: &Chain) {
        let ends = chain.hand_offs().iter().map(|hand_off| (hand_off.end(), hand_off.change.change.digest()));
        let (found, expected): (Vec<_>, _) = (ends.collect(), self.reference.ends());
        self.verdict.expect(expected.starts_with(&found), Invariant::OneChain, || {
            format!("a chain has the ends and changes {found:?}, but the agreed batches give {expected:?}")
        });
        let first_views = |chain: &Chain| chain.hand_offs().iter().map(|hand_off| hand_off.first_view).collect::<Vec<_>>();
        let is_same = first_views(chain).iter().zip(first_views(&self.chain)).all(|(one, other)| *one == other);
        self.verdict.expect(is_same, Invariant::OneChain, || "two hand-offs of one epoch name different first views".to_owned());
        if chain.epoch() > self.chain.epoch() {
            self.chain = chain.clone();
        }
    }

    /// The agreed batch at a sequence number of the first epoch, unless it is null.
    pub fn batch(&self, sequence: SequenceNumber) -> Option<&Batch> {
        self.batches.get(&(Epoch(0), sequence))?.as_ref()
    }

    /// Records that a client signed a request.
    pub fn client_signed(&mut self, request: &Signed<Request>) {
        self.signed.insert(request.digest(&self.reference.domain));
    }

    /// Checks a batch that a correct replica passes to its executor in the authenticator's epoch. `latest` is the latest time that a
    /// correct replica may accept in a batch (R3), and `clock` the latest that its clock may read. Both are microseconds since 1970.
    pub fn ordered(&mut self, authenticator: &Authenticator, ordered: &Ordered, latest: u64, clock: u64) {
        let (epoch, sequence) = (authenticator.chain().epoch(), ordered.sequence);
        if self.batches.contains_key(&(epoch, sequence)) {
            return;
        }
        let time = ordered.body.as_ref().map_or(0, |batch| batch.time());
        self.verdict.expect(time <= latest, Invariant::TimeIsNear, || {
            format!("batch {sequence} has the time {time}; the latest allowed is {latest}")
        });
        for request in ordered.body.iter().flat_map(|batch| batch.requests()) {
            // The client must have created the request, and the signature must be valid. For a client that a liar invented, and for
            // a replica's clock report, only the signature can be checked.
            let is_valid = || authenticator.verify_requests(vec![request.clone()]).iter().all(Result::is_ok);
            let is_created =
                !self.clients.contains(&request.client) || self.signed.contains(&request.digest(&self.reference.domain));
            self.verdict.expect(is_created && is_valid(), Invariant::RequestsAreSigned, || {
                format!("batch {sequence} contains a request that {} never signed", request.client)
            });
        }
        self.batches.insert((epoch, sequence), ordered.body.as_ref().map(|batch| (**batch).clone()));
        self.situations.reach_if(epoch < self.reference.epoch(), Situation::VoidBatch);
        while let Some(batch) = self.batches.get(&(self.reference.epoch(), self.reference.through().next())) {
            self.reference.execute(batch.as_ref(), clock);
        }
    }

    /// Checks a stable state that a correct replica computed or fetched.
    pub fn state(&mut self, state: &CheckpointState) {
        let (epoch, sequence) = (state.epoch, state.sequence);
        let before = self.states.range(..sequence).next_back().map(|(_, before)| before).filter(|before| before.epoch == epoch);
        if let Some(before) = before {
            let between = self.batches.range((epoch, before.sequence.next())..=(epoch, sequence));
            let only_nulls = between.filter(|(_, batch)| batch.is_none()).count() as u64 == sequence.above(before.sequence);
            let contents = |state: &CheckpointState| (state.service_root, state.clients_root, state.time);
            self.verdict.expect(!only_nulls || contents(state) == contents(before), Invariant::NullChangesNothing, || {
                format!("the state changed from {} to {sequence}, although only null requests were executed", before.sequence)
            });
        }
        let expected = (self.reference.epoch_of(sequence), self.reference.time_at(sequence));
        self.verdict.expect((epoch, Some(state.time)) == expected, Invariant::SameState, || {
            format!("the state at {sequence} has {epoch:?} and time {}, but the batches give {expected:?}", state.time)
        });
        self.states.insert(sequence, state.clone());
    }
}
