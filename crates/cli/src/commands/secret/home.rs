//! The client's home in which a command finds the secrets.

use crate::commands::kv::seal_failure;
use pbft_kv::Secret;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::FormatOption;
use pbft_services::kv::SecretId;
use std::path::{Path, PathBuf};

/// The options of the commands that need no cluster.
#[derive(clap::Args)]
pub(super) struct HomeOptions {
    /// The client's home directory. Its secrets are in keys/.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    pub home: PathBuf,
    #[command(flatten)]
    pub output: FormatOption,
}

/// A secret in a replica's home would be on the very machine from which it hides the values.
pub(super) fn check_client_home(home: &Path) -> Result<(), Failure> {
    if home.join("data").is_dir() {
        return Err(Failure::configuration(format!("{} is a replica's home: pass a client's home instead", home.display())));
    }
    if !home.join("keys").is_dir() {
        return Err(Failure::configuration(format!("{} has no keys/: pass a client's home", home.display())));
    }
    Ok(())
}

/// Reads a secret that the home must hold.
pub(super) fn held_secret(home: &Path, id: SecretId) -> Result<Secret, Failure> {
    let message = || format!("{} does not hold the secret {id}: see pbft secret list", home.display());
    let found = Secret::load(home, id).map_err(|error| seal_failure(&error))?;
    found.ok_or_else(|| Failure::new(ExitCode::Configuration, "NoSecret", message()))
}
