//! The description of a program's process: its arguments, and the folders that it may and may not use.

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
            temporary_folder: temporary_folder.ok().map(Arc::new),
        }
    }

    /// The only folder in which the program may write.
    pub(crate) fn temporary_folder(&self) -> Option<&Path> {
        self.temporary_folder.as_deref().map(TempDir::path)
    }
}
