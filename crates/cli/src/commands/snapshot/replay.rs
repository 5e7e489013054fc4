//! Rebuilds the state that a backup holds.

use crate::commands::fetch_options::FetchOptions;
use crate::commands::receipt::Trust;
use pbft_message::{Authenticator, Epoch};
use pbft_os::TemporaryDirectory;
use pbft_os::command::failure::Failure;
use pbft_protocol::execution::saved_hand_offs;
use pbft_protocol::service::Service;
use pbft_recovery::data::chunk_files;
use pbft_recovery::snapshot::{check_epoch, open};
use pbft_replica::replay_backup;
use std::path::Path;

/// A directory for the large chunks of a replayed state.
pub fn scratch_directory() -> Result<TemporaryDirectory, Failure> {
    let scratch = TemporaryDirectory::create(&std::env::temp_dir());
    scratch.map_err(|error| Failure::io(format!("cannot create a directory in TMPDIR: {error}")))
}

/// Verifies a backup, and returns `service` as it was after the backup's last batch. It must be new, and have the exact limits of the
/// backup's cluster, or operations that the cluster refused would succeed. Its large chunks go to `scratch`.
pub fn replay<S: Service>(
    backup: &Path,
    fetch: &FetchOptions,
    trust: &Trust,
    min_epoch: Option<u64>,
    scratch: &Path,
    service: S,
) -> Result<S, Failure> {
    let genesis = trust.known().head().genesis();
    let backup = fetch.local(backup, genesis.cluster_id(), &std::env::temp_dir())?;
    let file = open(backup.as_ref())?.unpacking_into(chunk_files(scratch)?.as_ref());
    check_epoch(&saved_hand_offs(file.header()), trust.known(), min_epoch.map(Epoch))?;
    let authenticator = Authenticator::new(genesis.clone()).with_chain(trust.known().clone());
    Ok(replay_backup(file, service, &authenticator).map_err(pbft_recovery::Error::from)?)
}
