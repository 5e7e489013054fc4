//! Signs READY for the actions that this replica can carry out (R22).

use crate::setup::config::LimitsConfig;
use crate::shared::roster::Roster;
use pbft_crypto::{SecretKey, Signature};
use pbft_message::{ChangeError, ClusterAction, Ready, Signer};
use pbft_protocol::service::Service;
use pbft_replica::ExecutionStage;
use pbft_storage::FileDisk;

/// The key and the local limits with which a replica answers READY queries.
pub struct ReadySigner {
    pub key: SecretKey,
    pub limits: LimitsConfig,
}

impl ReadySigner {
    /// The signature, or the reason why the action is invalid, is unsafe or would not work on this replica.
    pub fn answer<S: Service>(
        &self,
        action: &ClusterAction,
        execution: &ExecutionStage<S, FileDisk>,
        roster: &Roster,
    ) -> Result<Signature, ChangeError> {
        if let Some(next) = execution.check_action(action)? {
            next.check_hazards()?;
            if let Some(problem) = self.limits.problem(&next.amended().parameters) {
                return Err(ChangeError::Unsupported(format!("its config.toml does not suit the new parameters: {problem}")));
            }
        }
        let signer = Signer::new(roster.own, *roster.chain.head().domain(), self.key.clone());
        Ok(signer.sign(Ready { action: action.digest(), replica: roster.own }).signature())
    }
}
