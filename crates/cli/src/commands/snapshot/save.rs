//! `pbft snapshot save`: writes a replica's newest stable state and later batches, with their certificates, to a file or a directory.

use indicatif::HumanBytes;
use pbft_client::command::client_home::read_genesis;
use pbft_crypto::Digest;
use pbft_message::Genesis;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, by_ok, escape_path, print_text, print_warning};
use pbft_protocol::service::Service;
use pbft_recovery::Error;
use pbft_recovery::snapshot::{Extent, Replica, Saved, save};
use pbft_replica::BackupError;
use serde::Serialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(clap::Args)]
pub struct Save {
    /// The replica's home.
    #[arg(value_name = "DIR")]
    home: PathBuf,
    /// The file to write, or a directory if it is one or ends with a slash. Only a backup of the same cluster is replaced, and
    /// only if it does not reach further.
    file: PathBuf,
    /// The replica's HTTP address, if it differs from the one in config.toml.
    #[arg(long, env = "PBFT_HTTP", value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    /// Whether the backup is current or, if the replica is stopped, holds all that it knew to be committed.
    ok: bool,
    cluster_id: Digest,
    #[serde(flatten)]
    extent: Extent,
    file: PathBuf,
    /// The bytes written. A directory gets only the chunks that it lacks.
    copied_bytes: u64,
    /// Always false: only `pbft backup run` encrypts.
    encrypted: bool,
    /// Whether the backup is confirmed to hold all that was acknowledged before the command started.
    current: bool,
    /// The reason why it is not.
    warning: Option<String>,
}

impl Save {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.save().map(|output| by_ok(output.ok, output)), |output| {
            print_text(&format!(
                "{}: saved {}, not encrypted; copied {}",
                escape_path(&output.file),
                output.extent,
                HumanBytes(output.copied_bytes)
            ));
        })
    }

    fn save(&self) -> Result<Output, Failure> {
        let replica = replica_in(&self.home, self.http)?;
        let Saved { extent, copied_bytes, is_complete, warning } = save(&replica, &self.file, service_of)?;
        if let Some(warning) = &warning {
            print_warning(warning);
        }
        Ok(Output {
            ok: is_complete,
            cluster_id: replica.genesis.cluster_id(),
            extent,
            file: self.file.clone(),
            copied_bytes,
            encrypted: false,
            current: warning.is_none(),
            warning,
        })
    }
}

/// The replica in `home`, whose HTTP address `http` may override.
pub fn replica_in(home: &Path, http: Option<SocketAddr>) -> Result<Replica<'_>, Failure> {
    let genesis = Arc::new(read_genesis(&home.join("genesis.toml"))?);
    let listen = std::env::var("PBFT_LISTEN").ok().and_then(|listen| listen.parse().ok());
    Ok(Replica { home, genesis, http, listen })
}

/// The service, for a backup that needs a replay. A program is never started, because the home that names its command
/// may belong to another user or organisation.
pub fn service_of(genesis: &Genesis) -> Result<Box<dyn Service>, Error> {
    pbft_node::built_in::service_for_replay(genesis, None, &[]).map_err(|_| BackupError::NeedsReplay.into())
}
