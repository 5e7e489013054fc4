//! Signs READY for the actions that this replica can carry out (R22).

use crate::pipeline::execution::Execution;
use crate::setup::config::LimitsConfig;
use crate::setup::keys::NEXT_KEY_FILES;
use crate::setup::signer::{read_signing_key, try_signer_within};
use crate::shared::roster::Roster;
use pbft_crypto::{SecretKey, Signature};
use pbft_message::{ChangeError, ClusterAction, Genesis, Ready, Signer};
use pbft_os::read_secret_key;
use std::path::PathBuf;
use std::time::Duration;

/// An operator waits only a second for the last replica's answer, so a hung agent must be noticed sooner.
const AGENT_TIMEOUT: Duration = Duration::from_millis(500);

/// The key and the local limits with which a replica answers READY queries.
pub struct ReadySigner {
    pub key: SecretKey,
    pub limits: LimitsConfig,
    /// The home, in which the next keys may wait.
    pub home: PathBuf,
}

impl ReadySigner {
    /// The signature, or the reason why the action is invalid, is unsafe or would not work on this replica.
    pub fn answer(&self, action: &ClusterAction, execution: &Execution, roster: &Roster) -> Result<Signature, ChangeError> {
        if let Some(next) = execution.check_action(action)? {
            next.check_hazards()?;
            self.try_next_key(action, next.amended())?;
            if let Some(problem) = self.limits.problem(&next.amended().parameters) {
                return Err(ChangeError::Unsupported(format!("its config.toml does not suit the new parameters: {problem}")));
            }
        }
        let signer = Signer::new(roster.own, *roster.chain.head().domain(), self.key.clone());
        Ok(signer.sign(Ready { action: action.digest(), replica: roster.own }).signature())
    }

    /// Fails if the `next` members include this home's next keys, and the replica could not sign with them.
    fn try_next_key(&self, action: &ClusterAction, next: &Genesis) -> Result<(), ChangeError> {
        let [signing, transport] = NEXT_KEY_FILES.map(|name| self.home.join("keys").join(name));
        let Ok(transport) = read_secret_key(&transport) else { return Ok(()) };
        let Some(entry) = next.replicas.iter().find(|entry| entry.transport_key == transport.public()) else { return Ok(()) };
        let tried = match read_signing_key(&signing) {
            Err(error) => Err(error.to_string()),
            Ok(key) if key.public() != entry.signing_key => Err(format!("{} holds another key than the change", signing.display())),
            Ok(key) if key.is_external() => try_signer_within(key.public(), AGENT_TIMEOUT),
            Ok(_) => Ok(()),
        };
        tried.map_err(|problem| {
            let proof = transport.sign(&ChangeError::objection_digest(action.digest()));
            ChangeError::NextKeyUnusable { problem, proof }
        })
    }
}
