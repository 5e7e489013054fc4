//! `pbft snapshot restore`: installs a verified snapshot in a stopped replica's data directory.

use super::backup_file::{Extent, failure, invalid, open};
use crate::commands::data::lock_failure;
use pbft_backup::FetchOptions;
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, print_text};
use pbft_files::paths::make_folder;
use pbft_message::Authenticator;
use pbft_node::Home;
use pbft_process::ExitCode;
use pbft_replica::{RestoredInto, restore_backup, verify_backup};
use pbft_storage::{FileDisk, Journal};
use serde::Serialize;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Restore {
    /// A file or directory written by `pbft snapshot save`, or a repository of `pbft backup`. It may come from any replica.
    file: PathBuf,
    /// The replica's home.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
    #[command(flatten)]
    fetch: FetchOptions,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    replica: u32,
    #[serde(flatten)]
    extent: Extent,
    /// True if the replica has no journal and can therefore only rejoin as a learner (R16).
    learner: bool,
}

impl Restore {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.restore().map(|output| (output, ExitCode::Yes)), show)
    }

    fn restore(&self) -> Result<Output, Failure> {
        let home = Home::load(&self.home)?;
        let authenticator = Authenticator::new(home.genesis.clone());
        let backup = self.fetch.fetch(&self.file, home.genesis.cluster_id(), &self.home)?;
        let contents = verify_backup(open(backup.path())?, &authenticator).map_err(invalid)?;
        let data = home.data();
        make_folder(&data)?;
        let disk = FileDisk::open(&data).map_err(lock_failure)?;
        let identity = home.data_identity()?;
        // The journal of a replica that has never started is not bound to a cluster yet.
        Journal::bind(disk.share(), &identity).map_err(Failure::io)?;
        let into = restore_backup((disk.share(), disk), &identity, open(backup.path())?, &contents).map_err(failure)?;
        let learner = into == RestoredInto::NoJournal;
        Ok(Output { ok: true, replica: home.config.replica.0, extent: Extent::of(&contents), learner })
    }
}

fn show(output: &Output) {
    let Output { replica, extent, .. } = output;
    print_text(&format!("restored replica {replica} {extent}"));
    if output.learner {
        print_text(
            "it has no journal and must not vote: run pbft member restore, or start it as a learner with pbftd start --rejoin",
        );
    }
}
