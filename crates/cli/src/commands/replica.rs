//! `pbft replica`: runs one honest replica in the foreground.

use pbft_node::foreground::Foreground;
use pbft_os::ExitCode;
use std::path::PathBuf;

/// Run one honest replica in the foreground, as pbftd does.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft replica --home net/replica-0")]
pub struct Replica {
    /// The replica's home directory.
    #[arg(long, env = "PBFT_HOME")]
    home: PathBuf,
    #[command(flatten)]
    foreground: Foreground,
}

impl Replica {
    pub fn run(self) -> ExitCode {
        self.foreground.run(&self.home, |_| Ok(None))
    }
}
