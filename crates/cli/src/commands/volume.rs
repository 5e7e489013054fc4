//! `pbft volume`: makes a home of an empty volume and a mounted secret.

use crate::keyring::{AnyKeys, caller_error};
use pbft_admin::ceremony::volume::{VolumeId, grant, prepare};
use pbft_client::command::client_home::known_chain;
use pbft_os::ExitCode;
use pbft_os::command::output::{FormatOption, escape_path, print_text};
use serde_json::json;
use std::path::PathBuf;

/// Set up a home on a container's volume. The Helm chart uses these commands.
#[derive(clap::Args)]
pub struct VolumeCommand {
    #[command(subcommand)]
    command: VolumeSubcommand,
}

#[derive(clap::Subcommand)]
enum VolumeSubcommand {
    /// Copy a home's files out of keys/, where a secret is mounted, and check that a replica has its journal.
    ///
    /// On a replica's new volume, this prints the volume's id and exits with 3 until keys/ holds the grant for that id.
    #[command(after_help = "Example:\n  pbft volume prepare --home /home")]
    Prepare(Options),
    /// Give up a new replica's unused journal in favour of one volume, and write keys/volume.grant.
    ///
    /// A key gets only one grant. If the volume is lost, the replica must be replaced.
    #[command(after_help = "Example:\n  pbft volume grant VOLUME-ID --home alpha/replica")]
    Grant {
        /// The id that `pbft volume prepare` printed.
        volume: VolumeId,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(clap::Args)]
struct Options {
    /// The home.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

impl VolumeCommand {
    pub fn run(self) -> ExitCode {
        let (done, options) = match &self.command {
            VolumeSubcommand::Prepare(options) => {
                let prepared = prepare(&AnyKeys, &options.home, |secret| known_chain(None, Some(secret)).map_err(caller_error));
                (prepared.map(|()| options.home.clone()), options)
            }
            VolumeSubcommand::Grant { volume, options } => (grant(&AnyKeys, &options.home, volume), options),
        };
        let line = done.as_ref().map(|path| format!("{} is ready.", escape_path(path))).unwrap_or_default();
        let done = done.map(|_| (json!({ "ok": true }), ExitCode::Yes));
        options.output.format.end(done.map_err(Into::into), |_| print_text(&line))
    }
}
