//! `pbft snapshot save`: writes a replica's newest stable state and later batches, with their certificates, to a file or a directory.

use super::backup_file::{Extent, failure};
use super::destination::Destination;
use super::freshness::acknowledged_sequence;
use crate::commands::data::data_directory;
use indicatif::HumanBytes;
use pbft_command::client_home::read_genesis;
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, by_ok, escape_path, print_text, print_warning};
use pbft_crypto::Digest;
use pbft_message::{Authenticator, Genesis, SequenceNumber};
use pbft_process::ExitCode;
use pbft_protocol::service::Service;
use pbft_replica::{Backup, BackupError, INITIAL_STATE_FILE, unpack_initial_state};
use pbft_services::kv::KeyValueStore;
use pbft_services::null::NullService;
use pbft_storage::{ChunkFiles, FileDisk, Identity, Journal, LockError, Snapshots};
use serde::Serialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of reads of a running replica's data, since it may compact its journal during a read.
const MAX_ATTEMPTS: usize = 5;
/// Time allowed for a replica to journal the batches that it has executed.
const JOURNAL_DELAY: Duration = Duration::from_millis(500);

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
pub struct Output {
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
    pub current: bool,
    /// The reason why it is not.
    warning: Option<String>,
}

impl Save {
    pub fn run(self) -> ExitCode {
        self.output.format.end(save(&self.home, &self.file, self.http).map(|output| by_ok(output.ok, output)), |output| {
            print_text(&format!(
                "{}: saved {}, not encrypted; copied {}",
                escape_path(&output.file),
                output.extent,
                HumanBytes(output.copied_bytes)
            ));
        })
    }
}

/// Saves the backup of the replica in `home`, whose HTTP address `http` may override.
pub fn save(home: &Path, file: &Path, http: Option<SocketAddr>) -> Result<Output, Failure> {
    let genesis = Arc::new(read_genesis(&home.join("genesis.toml"))?);
    let destination = Destination::open(file, genesis.cluster_id())?;
    let data = data_directory(home);
    let is_stopped = FileDisk::open_to_read(&data).is_ok();
    let acknowledged =
        if is_stopped { Err("the replica is not running".to_owned()) } else { acknowledged_sequence(home, http, &genesis) };
    let _kept = FileDisk::open_unlocked_to_read(&data).and_then(|disk| disk.keep_chunk_files()).map_err(Failure::io)?;
    let mut backup = read(home, &data, &genesis)?;
    if acknowledged.as_ref().is_ok_and(|acknowledged| backup.contents().last_sequence() < *acknowledged) {
        std::thread::sleep(JOURNAL_DELAY);
        backup = read(home, &data, &genesis)?;
    }
    let copied_bytes = destination.write(&backup)?;
    let warning = warning(backup.contents().last_sequence(), backup.newest_commit(), acknowledged);
    if let Some(warning) = &warning {
        print_warning(warning);
    }
    let (cluster_id, extent) = (genesis.cluster_id(), Extent::of(backup.contents()));
    Ok(Output {
        ok: warning.is_none() || (is_stopped && backup.newest_commit() <= backup.contents().last_sequence()),
        cluster_id,
        extent,
        file: file.to_owned(),
        copied_bytes,
        encrypted: false,
        current: warning.is_none(),
        warning,
    })
}

/// Explains why a backup that ends at `last` may lack acknowledged writes, if it may.
fn warning(last: SequenceNumber, newest_commit: SequenceNumber, acknowledged: Result<SequenceNumber, String>) -> Option<String> {
    let reason = match acknowledged {
        Ok(acknowledged) if acknowledged <= last => return None,
        Ok(acknowledged) => format!("other replicas have executed sequence number {acknowledged}"),
        Err(_) if newest_commit > last => format!("the replica has not caught up with sequence number {newest_commit}"),
        Err(reason) => reason,
    };
    Some(format!(
        "cannot confirm that the backup is current: {reason}. Writes after sequence number {last} are not in it; \
         save other replicas to the same place, which keeps the backup that reaches furthest"
    ))
}

/// Extracts the backup. A running replica's files are read without the lock: a concurrent change causes an error
/// and a retry, never a wrong state, because the result is checked against its certificates.
fn read(home: &Path, data: &Path, genesis: &Arc<Genesis>) -> Result<Backup, Failure> {
    let named = |failure: Failure| Failure { message: format!("{}: {failure}", data.display()), ..failure };
    match FileDisk::open_to_read(data) {
        Ok(disk) => newest(home, disk, genesis).map_err(named),
        Err(LockError::Locked { .. }) => {
            let read = || newest(home, FileDisk::open_unlocked_to_read(data).map_err(Failure::io)?, genesis).map_err(named);
            let mut found = read();
            for _ in 1..MAX_ATTEMPTS {
                found = found.or_else(|_| read());
            }
            found
        }
        Err(error) => Err(Failure::io(error)),
    }
}

fn newest(home: &Path, disk: FileDisk, genesis: &Arc<Genesis>) -> Result<Backup, Failure> {
    let identity = Journal::read(disk.share(), |_, _| {}).map_err(|error| failure(error.into()))?.identity;
    if identity.cluster != genesis.cluster_id() {
        return Err(Failure::configuration(format!("the journal belongs to {identity}, which does not match this genesis")));
    }
    match genesis.service.name.as_str() {
        "kv" => extract(home, (disk, &identity), genesis, KeyValueStore::new(&genesis.service)),
        "null" => extract(home, (disk, &identity), genesis, NullService),
        other => Err(Failure::configuration(format!("the genesis names the service {other}, but only kv and null are built in"))),
    }
}

fn extract(
    home: &Path,
    (mut disk, identity): (FileDisk, &Identity),
    genesis: &Arc<Genesis>,
    mut service: impl Service,
) -> Result<Backup, Failure> {
    // Without a usable snapshot, a successor's batches are replayed on its initial state.
    let mut snapshots = Snapshots::of(disk.share(), identity);
    let sequences = snapshots.list().map_err(Failure::io)?;
    let may_need_it = genesis.initial_state().is_some() && (sequences.is_empty() || home.join(INITIAL_STATE_FILE).exists());
    if may_need_it && sequences.into_iter().rev().all(|sequence| snapshots.load_stored(sequence).is_err()) {
        let folder = FileDisk::open_unlocked_to_read(home).map_err(Failure::io)?;
        let files = ChunkFiles::open_to_read(&mut disk).map_err(Failure::io)?;
        unpack_initial_state(folder, genesis, &mut service, files.as_ref()).map_err(Failure::configuration)?;
    }
    let backup = Backup::extract((disk.share(), disk), service, &Authenticator::new(genesis.clone())).map_err(failure)?;
    // A successor's first batches are useless without its initial state.
    if genesis.initial_state().is_some() && backup.contents().certificate().is_none() {
        return Err(failure(BackupError::NothingStable));
    }
    Ok(backup)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backup_that_reaches_the_acknowledged_sequence_number_has_no_warning() {
        let warns = |newest_commit, acknowledged: Result<u64, &str>| {
            warning(SequenceNumber(7), SequenceNumber(newest_commit), acknowledged.map(SequenceNumber).map_err(str::to_owned))
        };
        assert_eq!(warns(9, Ok(7)), None);
        assert!(warns(7, Ok(8)).unwrap().contains("other replicas have executed sequence number 8"));
        assert!(warns(9, Err("stopped")).unwrap().contains("has not caught up with sequence number 9"));
        assert!(warns(7, Err("stopped")).unwrap().contains(": stopped. Writes after sequence number 7"));
    }
}
