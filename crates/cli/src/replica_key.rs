//! The option that gives a replica a signing key in an HSM instead of a new key file.

use pbft_admin::ceremony::keys::{KeyError, agent_key, random_key};
use pbft_admin::ceremony::rotation::NextSigningKey;
use pbft_crypto::SecretKey;
use std::path::PathBuf;

#[derive(Clone, clap::Args)]
pub struct ReplicaKey {
    /// Sign with a key that ssh-agent holds, such as one in an HSM. FILE is its line from `ssh-add -L`. The key must be new: one that
    /// has had a journal never votes again.
    #[arg(long, value_name = "FILE")]
    pub replica_key: Option<PathBuf>,
}

impl ReplicaKey {
    /// The key that the option names, once it has shown that it can sign, or else a new one for a file.
    pub fn given_or_new(&self) -> Result<SecretKey, KeyError> {
        self.replica_key.as_deref().map_or_else(random_key, agent_key)
    }
}

/// The options for the signing key that replaces a replica's present one.
#[derive(Clone, clap::Args)]
pub struct NextReplicaKey {
    #[command(flatten)]
    key: ReplicaKey,
    /// Create the new signing key as a file, although ssh-agent holds the present one.
    #[arg(long, conflicts_with = "replica_key")]
    leave_agent: bool,
}

impl NextReplicaKey {
    pub fn choice(&self) -> NextSigningKey<'_> {
        match &self.key.replica_key {
            Some(path) => NextSigningKey::Agent(path),
            None if self.leave_agent => NextSigningKey::LeaveAgent,
            None => NextSigningKey::File,
        }
    }
}
