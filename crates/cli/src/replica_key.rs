//! The option that gives a replica a signing key in an HSM instead of a new key file.

use pbft_command::failure::Failure;
use pbft_command::signing_key::random_key;
use pbft_crypto::SecretKey;
use pbft_crypto::agent::parse_public_key;
use pbft_files::{Limit, read_text};
use pbft_node::{read_signing_key, try_signer};
use pbft_process::ExitCode;
use std::fmt::Display;
use std::path::{Path, PathBuf};

#[derive(Clone, clap::Args)]
pub struct ReplicaKey {
    /// Sign with a key that ssh-agent holds, such as one in an HSM. FILE is its line from `ssh-add -L`. The key must be new: one that
    /// has had a journal never votes again.
    #[arg(long, value_name = "FILE")]
    pub replica_key: Option<PathBuf>,
}

impl ReplicaKey {
    /// The key that the option names, once it has shown that it can sign.
    pub fn given(&self) -> Result<Option<SecretKey>, Failure> {
        let Some(path) = &self.replica_key else { return Ok(None) };
        let invalid = |problem: &dyn Display| Failure::configuration(format!("{}: {problem}", path.display()));
        let text = read_text(path, Limit::KEY).map_err(|error| invalid(&error))?;
        if parse_public_key(&text).is_none() {
            return Err(invalid(&"expected one line that begins with ssh-ed25519, as ssh-add -L prints it"));
        }
        let key = read_signing_key(path).map_err(Failure::configuration)?;
        try_signer(key.public()).map_err(|problem| {
            Failure::new(ExitCode::Configuration, "KeyUnavailable", format!("cannot sign with {}: {problem}", path.display()))
        })?;
        Ok(Some(key))
    }

    /// That key, or else a new one for a file.
    pub fn given_or_new(&self) -> Result<SecretKey, Failure> {
        self.given()?.map_or_else(random_key, Ok)
    }
}

/// The options for the signing key that replaces a replica's present one.
#[derive(Clone, clap::Args)]
pub struct NextReplicaKey {
    #[command(flatten)]
    pub key: ReplicaKey,
    /// Create the new signing key as a file, although ssh-agent holds the present one.
    #[arg(long, conflicts_with = "replica_key")]
    leave_agent: bool,
}

impl NextReplicaKey {
    /// Refuses to follow a key that cannot be copied with one that can, unless that is asked for.
    pub fn check_protection(&self, home: &Path) -> Result<(), Failure> {
        let is_external = read_signing_key(&home.join("keys/signing.key")).is_ok_and(|present| present.is_external());
        if is_external && self.key.replica_key.is_none() && !self.leave_agent {
            let message = "ssh-agent holds this replica's signing key: name the next one with --replica-key, or give --leave-agent \
                           for a key in a file. Nothing was changed";
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        Ok(())
    }
}

/// The failure for an external key that a home or the cluster has used before (R16).
pub fn used_before(key: &SecretKey) -> Failure {
    let message = format!(
        "the key {} has been used before, and a replica's key must be new: create another in the HSM. Nothing was changed",
        key.public().short()
    );
    Failure::new(ExitCode::Refused, "KeyUsedBefore", message)
}
