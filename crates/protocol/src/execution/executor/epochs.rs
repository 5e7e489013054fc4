//! The executor's part in a change of epoch: it runs cluster operations, and enforces the end of an epoch (R22).

use super::BatchExecutor;
use crate::execution::service_setup::{check_program_version, check_versions, configure};
use crate::service::{Context, Service};
use pbft_message::{
    AccessEvent, Amendment, Change, ChangeError, ClientStatus, ClusterAction, ClusterOperation, Configuration, Epoch, HandOff,
    Ready, Request, SequenceNumber, SignatureList, codec,
};
use std::sync::Arc;

impl<S: Service> BatchExecutor<S> {
    /// The configuration under which the next batch runs.
    pub const fn configuration(&self) -> &Arc<Configuration> {
        self.cluster.configuration()
    }

    /// The last sequence number of the epoch, once a change has been executed.
    pub fn end_of_epoch(&self) -> Option<SequenceNumber> {
        self.cluster.end()
    }

    /// The change that has been executed, and with which the epoch ends.
    pub fn pending_change(&self) -> Option<&Change> {
        self.cluster.pending()
    }

    /// Whether the epoch's last batch has run. Anything else that this epoch orders is void.
    pub fn has_ended_epoch(&self) -> bool {
        self.cluster.end().is_some_and(|end| end <= self.executed)
    }

    /// The hand-off, once the epoch's last checkpoint is stable.
    pub fn hand_off(&self) -> Option<HandOff> {
        let (frozen, certificate) = self.frozen(self.cluster.end()?)?;
        self.cluster.hand_off(frozen.state, certificate)
    }

    /// Announces that all further batches come from `epoch`. If the state is behind the start of that epoch, a newer one must be
    /// installed first.
    pub fn enter_epoch(&mut self, epoch: Epoch) {
        self.entered = self.entered.max(epoch);
        if self.has_ended_epoch() && self.entered > self.configuration().epoch() {
            self.complete_change();
        }
    }

    /// Whether this build can run the configuration that is in effect.
    pub fn check_versions(&self) -> Result<(), ChangeError> {
        check_versions(self.configuration(), &self.service)
    }

    /// Decides whether this replica should sign [`Ready`] for an action. Returns the next configuration, if it is a change.
    pub fn check_action(&self, action: &ClusterAction) -> Result<Option<Configuration>, ChangeError> {
        let next = self.check_against_state(action)?;
        if let Some(next) = &next {
            check_versions(next, &self.service)?;
            check_program_version(self.configuration(), next, &self.service)?;
        }
        Ok(next)
    }

    /// Runs the request if it is a valid cluster operation, and returns its result.
    pub(super) fn run_cluster_operation(
        &mut self,
        sequence: SequenceNumber,
        request: &Request,
        is_operator: bool,
    ) -> Option<Vec<u8>> {
        let operation = request.operations.each().next().filter(|_| request.operations.len() == 1)?;
        let max_result_bytes = self.genesis.service.max_result_bytes;
        let context = Context { client: request.client, time: self.time, sequence, max_result_bytes };
        match ClusterOperation::decode(operation)? {
            ClusterOperation::Apply { action, ready } if is_operator || matches!(action, ClusterAction::Change(_)) => {
                self.apply(&context, action, &ready).ok()
            }
            ClusterOperation::Names(clients) if is_operator && self.cluster.has_names() => {
                let names: Vec<_> =
                    clients.into_iter().take(ClusterOperation::MAX_LOOKUP).map(|client| self.cluster.name(client)).collect();
                Some(codec::encode(&names))
            }
            ClusterOperation::ChangePolicy { change, approvals } if self.takes_edits_of(&change) => {
                Some(codec::encode(&self.change_policy(&context, &change, &approvals)))
            }
            ClusterOperation::Suspend { client, signed } if is_operator || signed.operator == request.client => {
                self.suspend(client, signed).then(|| ClusterOperation::DONE.to_vec())
            }
            ClusterOperation::SetWithdrawn { change, is_withdrawn } if is_operator && self.has_safeguards() => {
                Some(codec::encode(&self.set_withdrawn(&context, &change, is_withdrawn)))
            }
            ClusterOperation::Reinstate { change, seen } if is_operator && self.orders_withdrawals() => {
                Some(codec::encode(&self.reinstate(request.client, &change, seen)))
            }
            ClusterOperation::ClientRevision if is_operator && self.has_client_edits() => {
                let revisions = self.revisions();
                Some(codec::encode(&(revisions.policy == 0).then_some(revisions.clients)))
            }
            ClusterOperation::Suspended(mut clients) if is_operator && self.has_client_edits() => {
                clients.truncate(ClusterOperation::MAX_LOOKUP);
                clients.retain(|client| self.clients.is_suspended(*client));
                Some(codec::encode(&clients))
            }
            _ => None,
        }
    }

    /// Checks an action against the replicated state. Returns the next configuration, if it is a change.
    fn check_against_state(&self, action: &ClusterAction) -> Result<Option<Configuration>, ChangeError> {
        let next = self.cluster.check(action, &self.clients)?;
        if let ClusterAction::Change(signed) = action
            && let Some(organisation) = signed.change.amendment.organisation()
        {
            organisation.check_revision(self.policy_revision())?;
        }
        Ok(next)
    }

    /// Returns the action's result. That must not depend on the build, so versions are checked only before READY is signed.
    fn apply(&mut self, context: &Context, action: ClusterAction, ready: &SignatureList) -> Result<Vec<u8>, ChangeError> {
        Ready::check_quorum(&action, ready, self.configuration())?;
        match (self.check_against_state(&action)?, action) {
            (Some(next), ClusterAction::Change(mut signed)) => {
                signed.approvals = self.cluster.standing(signed.change.digest(), &signed.approvals)?;
                let approvers = AccessEvent::approvers(&signed.approvals);
                if let Err(refusal) = self.change_access(context, &signed.change, approvers) {
                    return Ok(ClusterOperation::encode_refusal(&refusal));
                }
                self.cluster.begin_change(*signed, &next, ready, context.sequence);
            }
            (_, ClusterAction::NameClient { client, name }) => self.cluster.set_name(client, name),
            _ => {}
        }
        Ok(ClusterOperation::DONE.to_vec())
    }

    fn complete_change(&mut self) {
        let Some(change) = self.cluster.complete_change() else { return };
        for part in change.amendment.parts() {
            let Amendment::Operators { add, remove, .. } = part else { continue };
            remove.into_iter().for_each(|operator| self.clients.revoke(operator));
            for entry in add {
                self.clients.put(entry.signing_key, ClientStatus::Operator { transport_key: entry.transport_key });
            }
        }
        self.adopt_configuration();
        self.report_earlier_revocations();
    }

    /// Applies the configuration's parameters and service version.
    pub(super) fn adopt_configuration(&mut self) {
        self.genesis = self.configuration().amended().clone();
        self.clients.set_limits(&self.genesis.parameters);
        self.checkpoints.set_limits(&self.genesis.parameters);
        configure(&mut self.service, self.cluster.configuration());
    }
}
