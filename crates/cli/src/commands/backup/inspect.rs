//! `pbft backup list`, `check` and `fetch`, which only read a repository.

use crate::commands::fetch_options::{FetchOptions, run_fetch};
use humantime_serde::re::humantime::format_rfc3339_seconds;
use pbft_client::command::client_home::run_until_interrupted;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_table, print_text, print_warning};
use pbft_recovery::backup::{Description, Repository};
use pbft_text::duration::parse_time;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

#[derive(clap::Args)]
struct Options {
    /// A directory, or s3://BUCKET/PREFIX.
    #[arg(env = "PBFT_BACKUP_REPOSITORY")]
    repository: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

/// List the backups in a repository, oldest first.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft backup list s3://backups/alpha")]
pub struct List {
    #[command(flatten)]
    options: Options,
}

/// Check that a repository has a recent and complete backup. This needs no key, and can run on any machine.
///
/// The exit code is 1 if the newest current backup is too old, or if a file of any backup is missing or damaged.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft backup check s3://backups/alpha --max-age 3h")]
pub struct Check {
    /// The greatest acceptable age.
    #[arg(long, value_name = "TIME", default_value = "3h", value_parser = parse_time)]
    max_age: Duration,
    /// Also download the files of all backups and compare their checksums.
    #[arg(long)]
    read_data: bool,
    #[command(flatten)]
    options: Options,
}

/// Copy one backup out of a repository, decrypted, together with the cluster's genesis.toml and cluster.toml.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft backup fetch s3://backups/alpha --output fetched --identity backup.key")]
pub struct Fetch {
    /// The backup directory to create.
    #[arg(long = "output", value_name = "DIR")]
    directory: PathBuf,
    #[command(flatten)]
    fetch: FetchOptions,
    #[command(flatten)]
    options: Options,
}

#[derive(Serialize)]
struct Listed {
    ok: bool,
    backups: Vec<Description>,
}

#[derive(Serialize)]
struct Found {
    ok: bool,
    #[serde(flatten)]
    backup: Description,
}

impl Options {
    fn open(&self) -> Result<Repository<'_>, Failure> {
        Ok(Repository::open(&self.repository, &print_warning)?)
    }

    fn report(&self, backup: Result<Description, Failure>, verdict: &str) -> ExitCode {
        self.output.format.end(backup.map(|backup| (Found { ok: true, backup }, ExitCode::Yes)), |Found { backup, .. }| {
            print_text(&format!(
                "backup {} of {}, which is stored {}, {verdict}",
                backup.number,
                format_rfc3339_seconds(backup.time),
                backup.protection()
            ));
        })
    }
}

impl List {
    pub fn run(self) -> ExitCode {
        let backups = run_until_interrupted(async { Ok(self.options.open()?.backups().await?) });
        let row = |Description { number, cluster_id, time, last_sequence, current, encrypted }: &Description| {
            let [current, encrypted] = [*current, *encrypted].map(|holds| if holds { "yes" } else { "no" }.to_owned());
            [
                number.to_string(),
                format_rfc3339_seconds(*time).to_string(),
                cluster_id.short(),
                last_sequence.to_string(),
                current,
                encrypted,
            ]
        };
        self.options.output.format.end(backups.map(|backups| (Listed { ok: true, backups }, ExitCode::Yes)), |listed| {
            print_table(
                &["backup", "time", "cluster", "sequence number", "was current", "encrypted"],
                listed.backups.iter().map(row),
            );
        })
    }
}

impl Check {
    pub fn run(self) -> ExitCode {
        self.options.report(run_until_interrupted(self.check()), "is complete")
    }

    async fn check(&self) -> Result<Description, Failure> {
        Ok(self.options.open()?.check(self.max_age, self.read_data).await?)
    }
}

impl Fetch {
    pub fn run(self) -> ExitCode {
        let fetched = run_fetch(self.fetch.select(None).to_directory(&self.options.repository, &self.directory));
        self.options.report(fetched, &format!("is now unencrypted in {}", escape_path(&self.directory)))
    }
}
