//! Compares the answers of correct replicas, and the results that correct clients accept, with the reference model.

use super::{ReferenceModel, RequestId};
use crate::checks::invariant::Invariant;
use pbft_message::{Attestation, Blobs, ClientId, Outcome, Reply, RequestState, SequenceNumber, Timestamp};
use pbft_protocol::session::{Completed, RequestError};

impl ReferenceModel {
    /// Whether a replica at `executed` must have evicted the result. It may still send a result that this very batch evicts.
    fn is_gone(&self, id: RequestId, executed: SequenceNumber) -> bool {
        self.evicted.get(&id).is_some_and(|at| *at < executed)
    }

    /// Whether a replica at `executed` may have evicted the result.
    pub fn may_be_gone(&self, id: RequestId, executed: SequenceNumber) -> bool {
        self.evicted.get(&id).is_some_and(|at| *at <= executed)
    }

    /// Finds an executed request that `state` misreports. Requests that have left their client's window must be too old.
    pub fn wrong_request_state(&self, state: impl Fn(ClientId, Timestamp) -> RequestState) -> Option<(RequestId, RequestState)> {
        self.executed.iter().find_map(|((client, timestamp), executed)| {
            let remembered = self.windows.get(client).is_some_and(|window| window.contains(timestamp));
            let state = state(*client, *timestamp);
            let is_right = match &state {
                RequestState::Executed { sequence, request, .. } => {
                    remembered && (*sequence, *request) == (executed.position.0, executed.request)
                }
                RequestState::TooOld => !remembered,
                RequestState::UnknownClient => !self.clients.is_authorised(*client),
                RequestState::NotExecuted => false,
            };
            (!is_right).then_some(((*client, *timestamp), state))
        })
    }

    /// Checks a result that a correct client accepted.
    ///
    /// The agreed order proves that the history is linearizable: each result equals the model's at its position, and every earlier
    /// request was submitted before the reply arrived.
    pub fn client_answered(&self, completed: &Completed) {
        let id = (completed.client, completed.timestamp);
        let is_right = self.executed.get(&id).is_some_and(|executed| match &completed.result {
            Ok(accepted) => executed.position.0 == accepted.sequence && executed.results == accepted.results,
            Err(RequestError::ResultGone(sequence)) => executed.position.0 == *sequence && self.may_be_gone(id, self.through()),
            // A correct client neither reuses a timestamp nor exceeds its window.
            Err(RequestError::Refused(_)) => false,
        });
        self.verdict.expect(is_right, Invariant::Linearizable, || {
            format!("client {} accepted {:?} for {}", id.0, completed.result, id.1.0)
        });
    }

    /// Checks that a client signs a request's operations again only if the request was ordered and refused (R2).
    pub fn client_signs_again(&self, id: RequestId) {
        self.verdict.expect(self.refused.iter().any(|(refused, ..)| *refused == id), Invariant::ExecutedOnceInOrder, || {
            format!("client {} signs the operations of {} again, although that request may run", id.0, id.1.0)
        });
    }

    /// Checks a reply from a correct replica that has executed all batches up to `through`.
    pub fn replied(&self, reply: &Reply, through: SequenceNumber) {
        if let Err(defect) = self.judge(reply, through) {
            self.verdict.fail(Invariant::AnswersAreRight, || {
                format!("the reply to {} of {} at {}: {defect}", reply.timestamp.0, reply.client, reply.sequence)
            });
        }
    }

    fn judge(&self, reply: &Reply, through: SequenceNumber) -> Result<(), String> {
        let id = (reply.client, reply.timestamp);
        // Even a replica that fetched its state can reply only for batches that some correct replica has executed.
        if through > self.through() || !(self.epoch_of(through)..=self.epoch_of(through.next())).contains(&reply.epoch) {
            return Err(format!("the model does not execute {through} in {:?}", reply.epoch));
        }
        if let Outcome::Refused(refusal) = &reply.outcome {
            let is_known = self.refused.contains(&(id, reply.sequence, refusal.clone()));
            return if is_known { Ok(()) } else { Err(format!("the model did not refuse it ({refusal})")) };
        }
        let executed = self.executed.get(&id).ok_or("it was not executed")?;
        if executed.request != reply.request || executed.position.0 != reply.sequence {
            return Err(format!("another request was executed at {}", executed.position.0));
        }
        match &reply.outcome {
            Outcome::Executed(results) if executed.results.is_empty() || results.parts() != executed.results => {
                Err("the results differ from the model's".to_owned())
            }
            Outcome::Executed(_) if self.is_gone(id, through) => Err("the results were evicted".to_owned()),
            Outcome::ExecutedResultGone if !self.may_be_gone(id, through) => Err("the results were not evicted".to_owned()),
            _ => Ok(()),
        }
    }

    /// Checks that a correct replica attests only what was executed (R27).
    pub fn attested(&self, attestation: &Attestation) {
        let is_true = self.executed(attestation.client, attestation.timestamp).is_some_and(|executed| {
            let results = Attestation::results_digest(&Blobs::new(&executed.results));
            let expected = (executed.request, executed.position.0, results);
            !executed.results.is_empty() && expected == (attestation.request, attestation.sequence, attestation.results)
        });
        self.verdict.expect(is_true, Invariant::ReceiptsAreSound, || format!("a correct replica signs {attestation:?}"));
    }
}
