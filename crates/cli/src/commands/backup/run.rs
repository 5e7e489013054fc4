//! `pbft backup run`: saves a backup, verifies it, stores it in a repository and removes the expired ones.

use crate::commands::snapshot::{replica_in, service_of};
use indicatif::HumanBytes;
use pbft_admin::ceremony::home::STAGING_DIRECTORY;
use pbft_client::command::client_home::run_until_interrupted;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, print_text, print_warning};
use pbft_recovery::backup::{Description, Recipient, Repository, Retention, Staging, Stored, with_metrics};
use serde::Serialize;
use std::net::ToSocketAddrs;
use std::path::PathBuf;

/// Back up a running replica to a repository. Run it from a timer.
///
/// The backup is saved to a local staging directory and verified against the genesis. The files that the repository lacks are then
/// encrypted, uploaded and read back. The exit code is 1 if the backup may lack acknowledged writes. Give each replica a repository
/// of its own.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft backup run /mnt/backups/alpha --home alpha/replica --unencrypted\
        \n  pbft backup run s3://backups/alpha --home alpha/replica --recipient age1...")]
pub struct Run {
    /// A directory, or s3://BUCKET/PREFIX.
    #[arg(env = "PBFT_BACKUP_REPOSITORY")]
    repository: PathBuf,
    /// The replica's home. Its keys are neither read nor backed up.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
    /// Encrypt to this public key from age-keygen. Any one of several recipients can restore.
    #[arg(long, env = "PBFT_BACKUP_RECIPIENTS", value_name = "KEY", value_delimiter = ',')]
    recipient: Vec<String>,
    /// Store the backup without encryption, so that whoever can read the repository can read all data.
    #[arg(long, env = "PBFT_BACKUP_UNENCRYPTED")]
    unencrypted: bool,
    /// Keep this many of the newest backups.
    #[arg(long, env = "PBFT_BACKUP_KEEP", value_name = "N", default_value_t = 24, value_parser = clap::value_parser!(u16).range(1..))]
    keep: u16,
    /// Also keep the last backup of each of this many days (UTC). Days without a backup do not count.
    #[arg(long, env = "PBFT_BACKUP_KEEP_DAILY", value_name = "N", default_value_t = 30)]
    keep_daily: u16,
    /// The directory for an unencrypted copy of the last backup. The default is backup-staging in the home.
    #[arg(long, env = "PBFT_BACKUP_STAGING", value_name = "DIR")]
    staging: Option<PathBuf>,
    /// Write the result to this file, for the textfile collector of Prometheus's node_exporter.
    #[arg(long, env = "PBFT_BACKUP_METRICS_FILE", value_name = "FILE")]
    metrics_file: Option<PathBuf>,
    /// The replica's HTTP address, if it differs from the one in config.toml.
    #[arg(long, env = "PBFT_HTTP", value_name = "HOST:PORT")]
    http: Option<String>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    #[serde(flatten)]
    backup: Description,
    uploaded_bytes: u64,
    /// The numbers of the backups that have expired.
    removed: Vec<u32>,
}

impl Run {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.back_up_and_report().map(|output| (output, ExitCode::Yes)), |output| {
            let (Description { number, last_sequence, .. }, uploaded) = (&output.backup, HumanBytes(output.uploaded_bytes));
            let protection = output.backup.protection();
            print_text(&format!(
                "backup {number}: verified up to sequence number {last_sequence}; uploaded {uploaded}, {protection}"
            ));
            output.removed.iter().for_each(|number| print_text(&format!("backup {number}: expired and removed")));
        })
    }

    fn back_up_and_report(&self) -> Result<Output, Failure> {
        let Stored { backup, uploaded_bytes, removed } = match &self.metrics_file {
            Some(file) => with_metrics(file, || self.back_up())?,
            None => self.back_up()?,
        };
        Ok(Output { ok: true, backup, uploaded_bytes, removed })
    }

    /// The argument parser would print a secret key that was given by mistake, and its errors would not reach the metrics.
    fn recipients(&self) -> Result<Vec<Recipient>, Failure> {
        let usage = |problem: &str| Failure::new(ExitCode::Usage, "Usage", problem);
        match (self.recipient.is_empty(), self.unencrypted) {
            (true, false) => Err(usage(
                "a backup holds all data, so give --recipient or PBFT_BACKUP_RECIPIENTS with a public key from age-keygen. To store \
                 it without encryption, give --unencrypted or PBFT_BACKUP_UNENCRYPTED=true",
            )),
            (false, true) => Err(usage("a recipient and --unencrypted contradict each other: remove one, or its variable")),
            _ => self.recipient.iter().map(|text| Ok(text.parse::<Recipient>()?)).collect(),
        }
    }

    fn back_up(&self) -> Result<Stored, Failure> {
        let recipients = self.recipients()?;
        let mut replica = replica_in(&self.home, None)?;
        let repository = Repository::create(&self.repository, &print_warning)?;
        let staging = self.staging.clone().unwrap_or_else(|| self.home.join(STAGING_DIRECTORY));
        let staging = Staging::lock(&staging, replica.genesis.cluster_id())?;
        let http = self.http.as_ref().map(ToSocketAddrs::to_socket_addrs).transpose();
        replica.http = http.map_err(|error| Failure::configuration(format!("--http: {error}")))?.into_iter().flatten().min();
        let staged = staging.update(&replica, service_of, &print_warning)?;
        let retention = Retention { keep: self.keep, keep_daily: self.keep_daily };
        run_until_interrupted(async { Ok(repository.store(staged, &recipients, retention).await?) })
    }
}
