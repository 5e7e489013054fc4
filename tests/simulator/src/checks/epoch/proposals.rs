//! Checks that a correct primary proposes fairly, within its pipeline limits, and holds the bodies that it needs (R2, R12, R18,
//! R19).

use super::Checker;
use super::state::proposals::Waiting;
use crate::checks::invariant::Invariant;
use crate::checks::reference::ReferenceModel;
use pbft_crypto::Digest;
use pbft_message::{Batch, Blob, ClientId, NULL_DIGEST, NewView, PrePrepare, Proposal, SequenceNumber, Timestamp, View};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum turns of another client while a request waits: one that had already begun, and one if a batch was full.
const MAX_TURNS: u32 = 2;

impl Checker {
    /// Checks a pre-prepare that a correct primary sends. Retransmissions are ignored.
    pub(super) fn proposed(&mut self, id: u32, header: &PrePrepare, body: &Blob, reference: &ReferenceModel) {
        let slot = (header.view, header.sequence);
        let again = self.proposals.last.get(&id).is_some_and(|last| *last >= slot);
        let opened_with = self.proposals.opened_with.get(&id);
        let of_the_new_view = opened_with.is_some_and(|(view, digests)| *view == header.view && digests.contains(&header.digest));
        if header.digest == NULL_DIGEST || again || of_the_new_view {
            return;
        }
        self.proposals.last.insert(id, slot);
        let Proposal::Valid(batch) = self.authenticator.verify_body(body.clone()) else {
            return self.fail(Invariant::ProposalsAreFair, || format!("replica {id} proposes an invalid batch at {}", slot.1));
        };
        self.check_capacity(id, header.sequence, &batch);
        self.check_turns(id, &batch);
        self.check_waiting(id, header.view, &batch, reference);
        for request in batch.requests() {
            let (client, timestamp) = (request.client, request.timestamp);
            let before = self.proposals.requests.insert((id, client, timestamp), slot);
            let executed = reference.executed(client, timestamp).map(|executed| executed.position.0);
            // A request may be proposed again at its own sequence number, as a retransmission to a peer that lacks it (R23).
            let next = self.replicas[id as usize].next;
            // A request that was refused because its client was suspended may come again after a readmission (R28).
            let twice = before.is_some_and(|(view, sequence)| view == slot.0 && (sequence >= next || executed.is_some()));
            let ordered = executed.is_some_and(|executed| executed < next && executed != header.sequence);
            self.expect(!twice && !ordered, Invariant::ProposalsAreFair, || {
                format!(
                    "replica {id} proposes {} of {client} at {}, ordered {executed:?}, proposed {before:?}",
                    timestamp.0, slot.1
                )
            });
        }
    }

    /// Checks the limits on the pipeline, the batch size and the execution lag.
    fn check_capacity(&mut self, id: u32, sequence: SequenceNumber, batch: &Batch) {
        let model = &self.replicas[id as usize];
        let mut frontier = model.low.max(model.next.minus(1));
        while model.known.committed.contains_key(&frontier.next()) {
            frontier = frontier.next();
        }
        let limits = &self.limits;
        let max_bytes = self.genesis.parameters.max_batch_bytes;
        let (in_flight, count, bytes) = (sequence.above(frontier), batch.requests().len(), batch.bytes().len());
        let lag = model.next.minus(1).above(model.executed);
        let fits = in_flight <= limits.pipeline && count <= limits.batch_requests && bytes <= max_bytes;
        self.expect(fits && lag < limits.execution_lag, Invariant::Bounded, || {
            format!(
                "replica {id} proposes {sequence} with {count} requests and {bytes} bytes, while {frontier} is committed \
                 and {lag} batches wait for execution"
            )
        });
    }

    /// Checks round-robin order within a batch: between two requests of one client comes one of every client that has more.
    fn check_turns(&mut self, id: u32, batch: &Batch) {
        let clients: Vec<ClientId> = batch.requests().iter().map(|request| request.client).collect();
        let unfair = (0..clients.len()).any(|index| {
            let again = (index + 1..clients.len()).find(|later| clients[*later] == clients[index]);
            again.is_some_and(|again| clients[again..].iter().any(|other| !clients[index..again].contains(other)))
        });
        self.expect(!unfair, Invariant::ProposalsAreFair, || format!("replica {id} does not serve clients in turn: {clients:?}"));
    }

    /// Records that a correct replica queued a correct client's request. Only a primary serves this queue.
    pub fn queued(&mut self, id: u32, (client, timestamp): (ClientId, Timestamp), view: View, reference: &ReferenceModel) {
        let known = self.proposals.waiting.get(&(id, client));
        if known.is_none_or(|known| known.view != view || reference.executed(client, known.timestamp).is_some()) {
            self.proposals.waiting.insert((id, client), Waiting { view, timestamp, served: BTreeMap::new() });
        }
    }

    /// Checks that no client is starved across batches.
    fn check_waiting(&mut self, id: u32, view: View, batch: &Batch, reference: &ReferenceModel) {
        let served: BTreeSet<ClientId> = batch.requests().iter().map(|request| request.client).collect();
        self.proposals.waiting.retain(|(primary, client), _| *primary != id || !served.contains(client));
        // In a batch that may be full, all but the first request may have overtaken a larger one (R24).
        let parameters = &self.genesis.parameters;
        let may_be_full = batch.bytes().len() + parameters.max_request_bytes + 64 > parameters.max_batch_bytes;
        let in_turn = if may_be_full { batch.requests().iter().take(1).map(|request| request.client).collect() } else { served };
        let mut left_out = None;
        for ((_, client), waiting) in self.proposals.waiting.iter_mut().filter(|((primary, _), _)| *primary == id) {
            for other in &in_turn {
                let turns = waiting.served.entry(*other).or_default();
                *turns += 1;
                if *turns > MAX_TURNS && waiting.view == view {
                    left_out = Some((*client, waiting.timestamp, *other, *turns));
                }
            }
        }
        let left_out = left_out.filter(|(client, timestamp, ..)| reference.executed(*client, *timestamp).is_none());
        self.expect(left_out.is_none(), Invariant::ProposalsAreFair, || {
            format!("replica {id} starves a request while it keeps serving another client: {left_out:?}")
        });
    }

    /// Checks the execution lag when a correct replica passes a batch to its executor.
    pub(super) fn check_lag(&mut self, id: u32, sequence: SequenceNumber) {
        let executed = self.replicas[id as usize].executed;
        self.expect(sequence.above(executed) <= self.limits.execution_lag, Invariant::Bounded, || {
            format!("replica {id} hands {sequence} to its executor, which has executed {executed}")
        });
    }

    /// Records the bodies that a new primary must hold: those in its new-view message that are not yet stable (R12).
    pub(super) fn opened(&mut self, id: u32, new_view: &NewView) {
        if new_view.replica.0 == id {
            let low = self.replicas[id as usize].low;
            let unsettled = new_view.pre_prepares.iter().filter(|header| header.sequence > low);
            let digests = unsettled.map(|header| header.digest).collect();
            self.proposals.opened_with.insert(id, (new_view.view, digests));
            self.proposals.holds_bodies.insert(id);
        }
    }

    /// Checks that a primary does not fetch a body that it had to hold when it opened its view.
    pub(super) fn fetched(&mut self, id: u32, digest: Digest) {
        let view = self.replicas[id as usize].view;
        let opened_with = self.proposals.opened_with.get(&id).filter(|_| self.proposals.holds_bodies.contains(&id));
        let lacks = opened_with.is_some_and(|(opened, digests)| *opened == view && digests.contains(&digest));
        self.expect(!lacks, Invariant::BodiesAreHeld, || {
            format!("replica {id} opened view {view} with {}, but now fetches that body", digest.short())
        });
    }
}
