//! The execution stage's part in a change of epoch (R22).

use super::ExecutionStage;
use super::messages::{EpochNotice, ExecutionEffect, ExecutionError};
use pbft_message::{Chain, ChangeError, ClusterAction, Configuration, ReplicaId};
use pbft_protocol::execution::InstallError;
use pbft_protocol::service::{RestoreError, Service};
use pbft_storage::Disk;

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// The configuration under which the next batch runs.
    pub fn configuration(&self) -> &Configuration {
        self.executor.configuration()
    }

    /// The next notice for the core. Drain it after the effects of each [`handle`](Self::handle).
    pub fn poll_epoch(&mut self) -> Option<EpochNotice> {
        let end = self.executor.end_of_epoch()?;
        if self.announced.ending.replace(end) != Some(end) {
            return Some(EpochNotice::Ending(end));
        }
        let hand_off = (self.announced.ended != Some(end)).then(|| self.executor.hand_off()).flatten()?;
        self.announced.ended = Some(end);
        Some(EpochNotice::Ended(Box::new(hand_off)))
    }

    /// Handles the core's [`EpochEntered`](pbft_protocol::agreement::Event::EpochEntered), in order with its commands. `own` is
    /// this replica's id in the new epoch.
    pub fn enter_epoch(&mut self, chain: &Chain, own: ReplicaId) -> Vec<ExecutionEffect> {
        self.executor.enter_epoch(chain.epoch());
        self.others = chain.head().amended().replica_ids().filter(|replica| *replica != own).collect();
        (self.transfer, self.postponed, self.is_full) = (None, None, false);
        self.state_server.forget_requests();
        // The core has marked the requests of void batches as ordered.
        self.client_effects(self.executor.executed()).into()
    }

    /// Decides whether this replica should sign READY for an action. Returns the next configuration, if it is a change.
    pub fn check_action(&self, action: &ClusterAction) -> Result<Option<Configuration>, ChangeError> {
        self.executor.check_action(action)
    }

    /// Stops a build that would execute batches by the rules of an earlier version.
    pub(super) fn check_versions(&self) -> Result<(), ExecutionError> {
        let unsupported = |error: ChangeError| InstallError::Service(RestoreError { chunk: 0, reason: error.to_string() });
        self.executor.check_versions().map_err(|error| ExecutionError::Install(unsupported(error)))
    }
}
