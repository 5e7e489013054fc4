//! `pbft snapshot load`: copies the keys and values in a lost cluster's snapshot into another cluster.

use super::replay::{replay, scratch_directory};
use crate::commands::fetch_options::FetchOptions;
use crate::commands::import::copy_failure;
use crate::commands::kv::{require_data_access, store_failure};
use crate::commands::receipt::Trust;
use pbft_client::Client;
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_gateway::import::load::{self, LoadError, LoadOptions, Loaded};
use pbft_kv::Store;
use pbft_message::Genesis;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_stderr, print_text};
use pbft_services::kv::{KeyValueStore, is_store};
use serde::Serialize;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Load {
    /// A file or directory written by `pbft snapshot save`, or a repository of `pbft backup`. It may come from any replica.
    file: PathBuf,
    /// The genesis of the lost cluster.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Refuse a backup that was certified before this epoch. By default, the epochs are refused in which the hand-offs beside the
    /// genesis show more than f replicas' keys to be retired.
    #[arg(long, value_name = "N")]
    min_epoch: Option<u64>,
    /// Load the keys although that loses the register's joint writes, or the authors in an append-only range.
    #[arg(long)]
    without_register: bool,
    /// Load the keys although this cluster lacks the passwords, guards, seals or accounts that protected them.
    #[arg(long)]
    drop_protection: bool,
    /// Leave out the keys that would have ended with a lease, such as locks. Leases are not copied.
    #[arg(long)]
    without_leased_keys: bool,
    #[command(flatten)]
    fetch: FetchOptions,
    #[command(flatten)]
    client: ClientOptions,
}

/// Counts of keys that were written, that already existed, and that were left out.
#[derive(Serialize)]
struct Output {
    ok: bool,
    loaded: u64,
    already_there: u64,
    #[serde(skip_serializing_if = "is_zero")]
    leased: u64,
}

const fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Load {
    pub fn run(self) -> ExitCode {
        self.client.format.end(self.load().map(|output| (output, ExitCode::Yes)), show)
    }

    fn load(&self) -> Result<Output, Failure> {
        let trust = Trust::read(Some(&self.genesis), Some(&self.client.home), self.min_epoch)?;
        let lost = trust.known().head().genesis();
        require_store(lost)?;
        let scratch = scratch_directory()?;
        let store = replay(&self.file, &self.fetch, &trust, self.min_epoch, scratch.path(), KeyValueStore::new(&lost.service))?;
        let options = LoadOptions {
            drop_protection: self.drop_protection,
            without_register: self.without_register,
            without_leased_keys: self.without_leased_keys,
        };
        let load = load::Load::new(store, &lost.service, options).map_err(offline_failure)?;
        self.client.run(|cluster| copy(cluster, load))
    }
}

async fn copy(cluster: Cluster, load: load::Load) -> Result<Output, Failure> {
    require_store(&cluster.genesis)?;
    // A change may have lowered the limits of the genesis.
    let chain = cluster.current_chain().await?;
    require_data_access(&cluster.client)?;
    let progress =
        |loaded: &Loaded| print_stderr(&format!("pbft: {} keys processed", loaded.written.saturating_add(loaded.already_there)));
    let result = load.run(&cluster.client, chain.head(), progress).await;
    let Loaded { written, already_there, leased } = result.map_err(|error| load_failure(&cluster.client, error))?;
    Ok(Output { ok: true, loaded: written, already_there, leased })
}

fn require_store(genesis: &Genesis) -> Result<(), Failure> {
    if is_store(genesis) {
        return Ok(());
    }
    let message = format!("{:?} is not the key-value store (kv): its state cannot be loaded key by key", genesis.service.name);
    Err(Failure::new(ExitCode::Configuration, "WrongService", message))
}

/// Converts an error of a load through `client` to a failure.
fn load_failure(client: &Client, error: LoadError) -> Failure {
    match error {
        LoadError::Store(error) => store_failure(&Store::new(client.clone()), error),
        LoadError::Interrupted { written, cause } => {
            let failure = load_failure(client, *cause);
            Failure { message: format!("{failure}; {}", LoadError::advice(written)), ..failure }
        }
        error => offline_failure(error),
    }
}

/// Converts an error whose explanation needs no client.
fn offline_failure(error: LoadError) -> Failure {
    match error {
        LoadError::Copy(error) => copy_failure(error),
        LoadError::Invalid(_) | LoadError::Unreadable => Failure::new(ExitCode::No, "Invalid", error),
        LoadError::WouldLoseRecords => Failure::new(ExitCode::Refused, "WouldLoseRecords", error),
        LoadError::WouldLoseKeys(_) => Failure::new(ExitCode::Refused, "WouldLoseKeys", error),
        LoadError::Refused(_) => Failure::new(ExitCode::Refused, "Refused", error),
        LoadError::Busy => Failure::new(ExitCode::Refused, "Busy", error),
        LoadError::UnexpectedResult => Failure::new(ExitCode::Refused, "UnexpectedResult", error),
        LoadError::Store(_) | LoadError::Interrupted { .. } => Failure::io(error),
    }
}

fn show(output: &Output) {
    let Output { loaded, already_there, .. } = output;
    print_text(&format!("{loaded} keys were loaded; {already_there} already existed and were left unchanged"));
    print_text(
        "Their revisions are new, and may repeat those of the old cluster. If fencing tokens matter, use pbft recover instead.",
    );
    if output.leased > 0 {
        print_text(&format!("{} keys were left out, because they were attached to leases", output.leased));
    }
}
