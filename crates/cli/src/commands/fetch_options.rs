//! The options of the commands that can take a backup from a repository.

use crate::interrupt::exit_on_signals;
use humantime_serde::re::humantime::format_rfc3339_seconds;
use pbft_client::command::client_home::run_until_interrupted;
use pbft_crypto::Digest;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{escape_path, print_stderr, print_warning};
use pbft_recovery::backup::{Description, Fetch, Fetched, Repository};
use std::path::{Path, PathBuf};

/// The options of the commands that can read from a repository.
#[derive(Clone, clap::Args)]
pub struct FetchOptions {
    /// For an encrypted repository: a file with the secret key of a recipient, from age-keygen. May be given several times.
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// For a repository: the backup with this number, as `pbft backup list` shows it, instead of the newest.
    #[arg(long, value_name = "NUMBER")]
    backup: Option<u32>,
}

/// A source on this machine. A fetched copy is removed when this is dropped.
pub enum Local {
    Given(PathBuf),
    Fetched(Fetched),
}

impl AsRef<Path> for Local {
    fn as_ref(&self) -> &Path {
        match self {
            Self::Given(path) => path,
            Self::Fetched(copy) => copy.as_ref(),
        }
    }
}

impl FetchOptions {
    /// Refuses `--backup` for several repositories, whose numbers are unrelated.
    pub fn check_sources(&self, sources: &[PathBuf]) -> Result<(), Failure> {
        if self.backup.is_some() && sources.iter().filter(|source| Repository::is_at(source)).count() != 1 {
            let message =
                "--backup needs exactly one repository: use pbft backup fetch to take an older backup from one of several";
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        Ok(())
    }

    pub fn select(&self, cluster: Option<Digest>) -> Fetch<'_> {
        let (identities, number) = (&self.identity, self.backup);
        Fetch { identities, number, cluster, allows_gaps: false, on_start: &announce, warn: &print_warning }
    }

    /// Calls [`local`] for a complete backup of `cluster`.
    pub fn local(&self, source: &Path, cluster: Digest, scratch: &Path) -> Result<Local, Failure> {
        local(&self.select(Some(cluster)), source, scratch)
    }
}

/// If `source` is a repository, fetches a backup into a temporary directory in `scratch`.
pub fn local(fetch: &Fetch, source: &Path, scratch: &Path) -> Result<Local, Failure> {
    if !Repository::is_at(source) {
        return Ok(Local::Given(source.to_owned()));
    }
    run_fetch(fetch.to_temporary(source, scratch)).map(Local::Fetched)
}

/// Runs a fetch. From then on, a signal ends the command at once, even while it does not wait.
pub fn run_fetch<T>(fetch: impl Future<Output = Result<T, pbft_recovery::backup::Error>>) -> Result<T, Failure> {
    exit_on_signals();
    run_until_interrupted(async { Ok(fetch.await?) })
}

fn announce(repository: &Path, backup: &Description) {
    let time = format_rfc3339_seconds(backup.time);
    print_stderr(&format!("pbft: fetching backup {} of {time} from {}", backup.number, escape_path(repository)));
}
