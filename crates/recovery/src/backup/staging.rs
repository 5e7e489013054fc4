//! The local backup directory that a run brings up to date, verifies and uploads.

use crate::backup::error::Error;
use crate::data::data_directory;
use crate::snapshot::{Replica, save, verify};
use pbft_crypto::Digest;
use pbft_message::{Chain, Genesis};
use pbft_os::paths::{PathError, make_folder};
use pbft_protocol::service::Service;
use pbft_storage::{CHUNK_DIRECTORY, is_segment, is_snapshot};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The space that must stay free, because the replica's journal is usually on the same disk.
const MARGIN_BYTES: u64 = 512 << 20;

/// The locked directory for an unencrypted copy of the last backup.
#[derive(Debug)]
pub struct Staging {
    directory: PathBuf,
    /// The locked parent, which keeps two runs from working at once.
    parent: File,
}

/// A verified backup in the staging directory, which [`Repository::store`](crate::backup::Repository::store) can upload.
#[derive(Debug)]
pub struct Staged<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) home: &'a Path,
    pub(crate) cluster_id: Digest,
    pub(crate) time: SystemTime,
    pub(crate) last_sequence: u64,
    pub(crate) current: bool,
}

impl Staging {
    /// Creates and locks the directory at `path`, for the backups of `cluster`.
    pub fn lock(path: &Path, cluster: Digest) -> Result<Self, Error> {
        make_folder(path)?;
        let parent = File::open(path).map_err(|error| PathError::new("open", path, error))?;
        lock_against_other_runs(&parent).map_err(|error| Error::Locked { path: path.to_owned(), error })?;
        Ok(Self { directory: path.join(cluster.to_string()), parent })
    }

    /// Saves a backup as [`save`] does, and verifies it.
    ///
    /// The earlier copy may be damaged or take too much space, so a failure is tried again without it. `warn` is told of that, and
    /// of a backup that is not current.
    pub fn update<'a, S: Service>(
        &'a self,
        replica: &Replica<'a>,
        new_service: impl Fn(&Genesis) -> Result<S, crate::Error>,
        warn: &dyn Fn(&str),
    ) -> Result<Staged<'a>, Error> {
        let attempt = || self.stage(replica, &new_service, warn).inspect_err(|_| _ = fs::remove_dir_all(&self.directory));
        if !self.directory.exists() {
            return attempt();
        }
        attempt().or_else(|error| {
            warn(&format!("starting again with an empty staging directory, after: {error}"));
            attempt()
        })
    }

    fn stage<'a, S: Service>(
        &'a self,
        replica: &Replica<'a>,
        new_service: impl Fn(&Genesis) -> Result<S, crate::Error>,
        warn: &dyn Fn(&str),
    ) -> Result<Staged<'a>, Error> {
        self.check_space(replica.home)?;
        make_folder(&self.directory)?;
        let time = SystemTime::now();
        let saved = save(replica, &self.directory, new_service)?;
        if let Some(warning) = &saved.warning {
            warn(warning);
        }
        let verified = verify(&self.directory, &Chain::new(replica.genesis.clone()), None)?;
        Ok(Staged {
            directory: &self.directory,
            home: replica.home,
            cluster_id: replica.genesis.cluster_id(),
            time,
            last_sequence: verified.extent.last_sequence,
            current: saved.warning.is_none(),
        })
    }

    fn check_space(&self, home: &Path) -> Result<(), Error> {
        let (data, staged) = (data_directory(home), self.directory.join(CHUNK_DIRECTORY));
        let new_chunks = file_sizes(&data.join(CHUNK_DIRECTORY), |name| !staged.join(name).exists());
        // The backup's main file holds a snapshot and the batches after it. The upload makes a temporary copy of that file.
        let snapshot = file_sizes(&data, is_snapshot).into_iter().max().unwrap_or(0);
        let main_file = file_sizes(&data, is_segment).into_iter().fold(snapshot, u64::saturating_add);
        let needed = new_chunks.into_iter().chain([main_file.saturating_mul(2)]).fold(MARGIN_BYTES, u64::saturating_add);
        if rustix::fs::fstatvfs(&self.parent).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < needed) {
            return Err(Error::NoSpace { path: self.directory.clone(), needed_bytes: needed });
        }
        Ok(())
    }
}

/// Fails if another run holds the lock. Waits if the replica holds it, which it does in shared mode while it removes the copy after a
/// purge.
fn lock_against_other_runs(directory: &File) -> Result<(), TryLockError> {
    if directory.try_lock().is_ok() {
        return Ok(());
    }
    directory.try_lock_shared()?;
    directory.unlock().and_then(|()| directory.lock()).map_err(TryLockError::Error)
}

/// The sizes of the files in `directory` whose names match. The replica may remove any file meanwhile, so errors are skipped.
fn file_sizes(directory: &Path, matches: impl Fn(&str) -> bool) -> Vec<u64> {
    let files = directory.read_dir().into_iter().flatten().flatten().filter(|file| file.file_name().to_str().is_some_and(&matches));
    files.filter_map(|file| Some(file.metadata().ok()?.len())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_run_waits_for_the_replica_but_not_for_another_run() {
        let folder = tempfile::tempdir().unwrap();
        let replica = File::open(folder.path()).unwrap();
        replica.lock_shared().unwrap();
        let path = folder.path().to_owned();
        let waiting = std::thread::spawn(move || Staging::lock(&path, Digest::ZERO).unwrap());
        replica.unlock().unwrap();
        let _run = waiting.join().unwrap();
        assert_matches!(Staging::lock(folder.path(), Digest::ZERO), Err(Error::Locked { .. }));
        assert_matches!(replica.try_lock_shared(), Err(TryLockError::WouldBlock));
    }
}
