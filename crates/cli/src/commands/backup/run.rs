//! `pbft backup run`: saves a backup, verifies it, stores it in a repository and removes the expired ones.

use super::STAGING_DIRECTORY;
use super::metrics;
use super::staging::Staging;
use crate::commands::snapshot::{invalid, open, save};
use indicatif::HumanBytes;
use pbft_backup::{Description, Recipient, Repository, Retention};
use pbft_command::client_home::{read_genesis, run_until_interrupted};
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, print_text};
use pbft_message::{Authenticator, Genesis};
use pbft_process::ExitCode;
use pbft_replica::verify_backup;
use serde::Serialize;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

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
    #[command(flatten)]
    retention: Retention,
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
        let Some(file) = &self.metrics_file else { return self.back_up() };
        if !file.exists() {
            // A first run that hangs or is killed must raise an alert too. An error here recurs below.
            let _ = metrics::write(file, None);
        }
        let result = self.back_up();
        let reported = metrics::write(file, result.as_ref().ok().map(|output| output.backup.time));
        result.and_then(|output| reported.map(|()| output))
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
            _ => self
                .recipient
                .iter()
                .map(|text| text.parse().map_err(|problem| Failure::new(ExitCode::Usage, "Usage", problem)))
                .collect(),
        }
    }

    fn back_up(&self) -> Result<Output, Failure> {
        let recipients = self.recipients()?;
        let genesis = Arc::new(read_genesis(&self.home.join("genesis.toml"))?);
        let repository = Repository::create(&self.repository)?;
        let staging = self.staging.clone().unwrap_or_else(|| self.home.join(STAGING_DIRECTORY));
        let staging = Staging::lock(&staging, genesis.cluster_id())?;
        let http = self.http.as_ref().map(ToSocketAddrs::to_socket_addrs).transpose();
        let http = http.map_err(|error| Failure::configuration(format!("--http: {error}")))?.into_iter().flatten().min();
        let backup = staging.update(&self.home, || self.stage(&staging.directory, &genesis, http))?;
        run_until_interrupted(self.store(&repository, backup, &staging.directory, &recipients))
    }

    /// Saves and verifies a backup, which has no number yet.
    fn stage(&self, directory: &Path, genesis: &Arc<Genesis>, http: Option<SocketAddr>) -> Result<Description, Failure> {
        let time = SystemTime::now();
        let current = save(&self.home, directory, http)?.current;
        let contents = verify_backup(open(directory)?, &Authenticator::new(genesis.clone())).map_err(invalid)?;
        Ok(Description {
            number: 0,
            cluster_id: genesis.cluster_id(),
            time,
            last_sequence: contents.last_sequence().0,
            current,
            encrypted: !self.recipient.is_empty(),
        })
    }

    /// A backup that is not current never displaces another, and is stored only if it reaches further than all.
    async fn store(
        &self,
        repository: &Repository,
        mut backup: Description,
        directory: &Path,
        recipients: &[Recipient],
    ) -> Result<Output, Failure> {
        let stale = |fate: String| {
            let message = format!("the backup may lack acknowledged writes; {fate}. Check the replica with pbft doctor");
            Err(Failure::new(ExitCode::No, "StaleBackup", message))
        };
        let mut backups = repository.backups().await?;
        if !backup.encrypted && backups.last().is_some_and(|newest| newest.encrypted) {
            return Err(Failure::configuration("the repository is encrypted: give --recipient, or use another repository"));
        }
        let reached = backups.iter().rfind(|earlier| earlier.cluster_id == backup.cluster_id).map(|earlier| earlier.last_sequence);
        if reached.is_some_and(|reached| reached > backup.last_sequence || (reached == backup.last_sequence && !backup.current)) {
            return stale("it holds nothing new, and was not stored".to_owned());
        }
        backup.number = repository.next_number().await?;
        let added = repository.add(backup.clone(), directory, &self.home, recipients).await;
        if added.is_err() && backups.last().is_some_and(|newest| newest.current) && !self.retention.expired(&backups).is_empty() {
            // A shorter retention must be able to free a full repository. The first error is the one to report.
            let _ = repository.prune(&backups, self.retention).await;
        }
        let uploaded_bytes = added?;
        if !backup.current {
            return stale(format!("it was stored as number {}, {}", backup.number, backup.protection()));
        }
        backups.push(backup.clone());
        Ok(Output { ok: true, backup, uploaded_bytes, removed: repository.prune(&backups, self.retention).await? })
    }
}
