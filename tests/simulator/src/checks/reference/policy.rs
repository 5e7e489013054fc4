//! Decides which changes of the policy take effect, and which cached result an account must give up (R28).

use super::{ReferenceModel, sorted_signers};
use crate::checks::situation::Situation;
use crate::checks::store::access::Access;
use pbft_message::{Blob, ChangeError, ClientId, ClusterOperation, PolicyRefusal, Request, SequenceNumber, Timestamp, codec};
use pbft_protocol::service::Context;
use pbft_services::kv::{Founders, PolicyEdit};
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
            self.store.change_policy(context, &change, sorted_signers(&approvals))
        };
        if result.is_ok() {
            self.situations.reach_if(Founders::of(self.configuration.genesis()).is_some(), Situation::FoundersPolicyChanged);
            self.clients.follow_edits(&codec::decode::<Vec<PolicyEdit>>(&change.edits).unwrap());
        }
        self.situations.reach_if(result.is_err(), Situation::PolicyRefused);
        Some(codec::encode(&result).into())
    }

    /// Shuts out a client, if the request is a valid suspension. Simulated clients forge no signature on one.
    pub(super) fn suspend(&mut self, context: &Context, request: &Request) -> bool {
        let operations = request.operations.parts();
        let [operation] = operations.as_slice() else { return false };
        let Some(ClusterOperation::Suspend { client, signed }) = ClusterOperation::decode(operation) else { return false };
        let access = &self.store.model.access;
        let is_current = signed.is_for(&ClusterOperation::suspension_digest(self.domain.cluster, access.revision, client));
        if !is_current || !access.may_suspend(signed.operator, client) {
            return false;
        }
        if self.clients.is_authorised(client) {
            self.situations.reach(Situation::KeySuspended);
            self.drop_results_of(client, context.sequence);
        }
        self.clients.suspend(client);
        self.store.revoke_client(context, client);
        true
    }

    /// A suspended client keeps its window of timestamps, which must not be empty, but loses its results.
    fn drop_results_of(&mut self, client: ClientId, sequence: SequenceNumber) {
        let window = self.windows.entry(client).or_default();
        for timestamp in window.iter() {
            self.evicted.entry((client, *timestamp)).or_insert(sequence);
        }
        if window.is_empty() {
            window.insert(Timestamp(0));
        }
    }

    /// The oldest cached result of the account that has the most bytes cached.
    pub(super) fn next_to_evict(&self) -> Option<(SequenceNumber, usize)> {
        let access = &self.store.model.access;
        let of = |account: usize| self.cached.iter().filter(move |(_, ((client, _), _))| access.member(*client).0 == account);
        let largest = (0..access.accounts.len()).max_by_key(|account| of(*account).map(|(_, (_, bytes))| bytes).sum::<usize>())?;
        of(largest).next().map(|(position, _)| *position)
    }
}
