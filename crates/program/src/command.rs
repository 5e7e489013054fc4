//! The description of a program's process: its arguments, its memory, and the folders that it may and may not use.

use pbft_os::DEFAULT_PROGRAM_MEMORY_BYTES;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::{Builder, TempDir};

/// The command that starts a program. It has no `Debug`, because its arguments may hold secrets.
#[derive(Clone)]
pub struct ProgramCommand {
    pub(crate) arguments: Vec<String>,
    pub(crate) directory: PathBuf,
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux confines a program"))]
    pub(crate) homes: Vec<PathBuf>,
    pub(crate) memory_bytes: u64,
    /// The data folder of the replica, in which it keeps the records of rounds.
    pub(crate) data: Option<PathBuf>,
    /// Whether the program is started again when its files change.
    pub(crate) reloads: bool,
    /// All processes of the command share it, so that `go run` compiles only once. A read-only container may have no room for it.
    temporary_folder: Option<Arc<TempDir>>,
}

impl ProgramCommand {
    /// A command that runs in `directory`, and passes on its `arguments` unchanged. The first is the executable.
    ///
    /// `homes` are the homes that the caller uses. The program cannot read their secrets, nor those of the homes near them.
    pub fn new(arguments: &[String], directory: &Path, homes: &[PathBuf]) -> Self {
        let temporary_folder = Builder::new().prefix("pbft-program-").permissions(Permissions::from_mode(0o700)).tempdir();
        Self {
            arguments: arguments.to_vec(),
            directory: directory.to_owned(),
            homes: homes.to_vec(),
            memory_bytes: DEFAULT_PROGRAM_MEMORY_BYTES,
            data: None,
            reloads: false,
            temporary_folder: temporary_folder.ok().map(Arc::new),
        }
    }

    /// The same command for a replica with this data folder, which allows each copy of the program `memory_bytes`. In a test network,
    /// the program is started again when its files change.
    #[must_use]
    pub fn for_replica(self, data: &Path, memory_bytes: u64, is_test_network: bool) -> Self {
        Self { memory_bytes, data: Some(data.to_owned()), reloads: is_test_network, ..self }
    }

    /// The only folder in which the program may write.
    pub(crate) fn temporary_folder(&self) -> Option<&Path> {
        self.temporary_folder.as_deref().map(TempDir::path)
    }
}
