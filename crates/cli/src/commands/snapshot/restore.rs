//! `pbft snapshot restore`: installs a verified snapshot in a stopped replica's data directory.

use crate::commands::fetch_options::FetchOptions;
use pbft_node::Home;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, print_text};
use pbft_recovery::snapshot::{Extent, Restored, restore};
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
        let backup = self.fetch.local(&self.file, home.genesis.cluster_id(), &self.home)?;
        let Restored { extent, is_learner } = restore(backup.as_ref(), &home)?;
        Ok(Output { ok: true, replica: home.config.replica.0, extent, learner: is_learner })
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
