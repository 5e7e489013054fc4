//! The local backup directory that a run brings up to date, verifies and uploads.

use crate::commands::data::data_directory;
use indicatif::HumanBytes;
use pbft_crypto::Digest;
use pbft_node::ExitCode;
use pbft_storage::CHUNK_DIRECTORY;
use pbft_toolkit::failure::Failure;
use pbft_toolkit::files::path_failure;
use pbft_toolkit::output::print_warning;
use pbft_toolkit::testnet::make_folder;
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
        let parent = File::open(path).map_err(|error| path_failure("open", path, &error))?;
        let message = |error| format!("cannot lock {} ({error}): wait for the other backup to end", path.display());
        parent.try_lock().map_err(|error| Failure::new(ExitCode::Io, "Locked", message(error)))?;
        Ok(Self { directory: path.join(cluster.to_string()), parent })
    }

    /// Calls `save` for the replica in `home`. The earlier copy may be damaged or take too much space, so a failure is tried again without it.
    pub fn update<T>(&self, home: &Path, save: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
        let attempt = || {
            let saved = self.check_space(home).and_then(|()| make_folder(&self.directory)).and_then(|()| save());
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
        let chunks = data_directory(home).join(CHUNK_DIRECTORY).read_dir().into_iter().flatten().flatten();
        let new = chunks.filter(|chunk| !self.directory.join(CHUNK_DIRECTORY).join(chunk.file_name()).exists());
        let needed = new.filter_map(|chunk| Some(chunk.metadata().ok()?.len())).fold(MARGIN_BYTES, u64::saturating_add);
        if rustix::fs::fstatvfs(&self.parent).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < needed) {
            let (directory, needed) = (self.directory.display(), HumanBytes(needed));
            return Err(Failure::io(format!("{directory} needs {needed} of free space: free some, or choose another --staging")));
        }
        Ok(())
    }
}
