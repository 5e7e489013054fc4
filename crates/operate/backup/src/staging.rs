//! The local backup directory that a run brings up to date, verifies and uploads.

use crate::commands::data::data_directory;
use indicatif::HumanBytes;
use pbft_command::failure::Failure;
use pbft_command::output::print_warning;
use pbft_crypto::Digest;
use pbft_files::paths::PathError;
use pbft_files::paths::make_folder;
use pbft_process::ExitCode;
use pbft_storage::{CHUNK_DIRECTORY, is_segment, is_snapshot};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The space that must stay free, because the replica's journal is usually on the same disk.
const MARGIN_BYTES: u64 = 512 << 20;

pub struct Staging {
    pub directory: PathBuf,
    /// The locked parent, which keeps two runs from working at once.
    parent: File,
}

impl Staging {
    pub fn lock(path: &Path, cluster: Digest) -> Result<Self, Failure> {
        make_folder(path)?;
        let parent = File::open(path).map_err(|error| PathError::new("open", path, error))?;
        let message = |error| format!("cannot lock {} ({error}): wait for the other backup to end", path.display());
        parent.try_lock().map_err(|error| Failure::new(ExitCode::Io, "Locked", message(error)))?;
        Ok(Self { directory: path.join(cluster.to_string()), parent })
    }

    /// Calls `save` for the replica in `home`. The earlier copy may be damaged or take too much space, so a failure is tried again without it.
    pub fn update<T>(&self, home: &Path, save: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
        let attempt = || {
            let saved = self.check_space(home).and_then(|()| Ok(make_folder(&self.directory)?)).and_then(|()| save());
            saved.inspect_err(|_| _ = fs::remove_dir_all(&self.directory))
        };
        if !self.directory.exists() {
            return attempt();
        }
        attempt().or_else(|failure| {
            print_warning(&format!("starting again with an empty staging directory, after: {failure}"));
            attempt()
        })
    }

    fn check_space(&self, home: &Path) -> Result<(), Failure> {
        let (data, staged) = (data_directory(home), self.directory.join(CHUNK_DIRECTORY));
        let new_chunks = file_sizes(&data.join(CHUNK_DIRECTORY), |name| !staged.join(name).exists());
        // The backup's main file holds a snapshot and the batches after it. The upload makes a temporary copy of that file.
        let snapshot = file_sizes(&data, is_snapshot).into_iter().max().unwrap_or(0);
        let main_file = file_sizes(&data, is_segment).into_iter().fold(snapshot, u64::saturating_add);
        let needed = new_chunks.into_iter().chain([main_file.saturating_mul(2)]).fold(MARGIN_BYTES, u64::saturating_add);
        if rustix::fs::fstatvfs(&self.parent).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < needed) {
            let (directory, needed) = (self.directory.display(), HumanBytes(needed));
            return Err(Failure::io(format!("{directory} needs {needed} of free space: free some, or choose another --staging")));
        }
        Ok(())
    }
}

/// The sizes of the files in `directory` whose names match. The replica may remove any file meanwhile, so errors are skipped.
fn file_sizes(directory: &Path, matches: impl Fn(&str) -> bool) -> Vec<u64> {
    let files = directory.read_dir().into_iter().flatten().flatten().filter(|file| file.file_name().to_str().is_some_and(&matches));
    files.filter_map(|file| Some(file.metadata().ok()?.len())).collect()
}
