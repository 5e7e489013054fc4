//! Decides which changes of the policy take effect, and which cached result an account must give up (R28).

use super::ReferenceModel;
use crate::checks::situation::Situation;
use crate::checks::store::access::Access;
use pbft_message::{Blob, ChangeError, ClusterOperation, PolicyRefusal, Request, SequenceNumber, codec};
use pbft_protocol::service::Context;
use std::rc::Rc;

impl ReferenceModel {
    /// The rights after `sequence`, or `None` if the model has not executed it yet.
    pub fn access_at(&self, sequence: SequenceNumber) -> Option<&Access> {
        self.rights.get(sequence.0 as usize).map(Rc::as_ref)
    }

    /// The result of a request, if it changes the policy. Simulated operators forge no signature on one, but may give too few.
    pub(super) fn change_policy(&mut self, context: &Context, request: &Request) -> Option<Blob> {
        let ClusterOperation::ChangePolicy { change, approvals } = ClusterOperation::decode(request.operations.each().next()?)?
        else {
            return None;
        };
        let (found, required, current) = (approvals.len() as u32, self.configuration.threshold(), self.store.model.access.revision);
        let result: Result<(), PolicyRefusal> = if change.cluster != self.domain.cluster {
            Err(ChangeError::OtherCluster(change.cluster).into())
        } else if change.configuration != self.configuration.digest() {
            Err(ChangeError::Stale { proposed: change.epoch, current: self.epoch() }.into())
        } else if change.revision != current {
            Err(PolicyRefusal::Stale { proposed: change.revision, current })
        } else if found < required {
            Err(ChangeError::TooFewSignatures { found, required }.into())
        } else {
            self.store.change_policy(context, &change.edits)
        };
        self.situations.reach_if(result.is_err(), Situation::PolicyRefused);
        Some(codec::encode(&result).into())
    }

    /// The oldest cached result of the account that has the most bytes cached.
    pub(super) fn next_to_evict(&self) -> Option<(SequenceNumber, usize)> {
        let access = &self.store.model.access;
        let of = |account: usize| self.cached.iter().filter(move |(_, ((client, _), _))| access.member(*client).0 == account);
        let largest = (0..access.accounts.len()).max_by_key(|account| of(*account).map(|(_, (_, bytes))| bytes).sum::<usize>())?;
        of(largest).next().map(|(position, _)| *position)
    }
}
