//! Notices that a developer has changed a program, so that a replica of a test network can start it again.

use crate::command::ProgramCommand;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The files are checked before each message, so a large folder must not slow the calls down.
const MAX_NEIGHBOURS: usize = 32;

/// The files of a program, each with the time at which it was last changed.
pub(crate) struct SourceFiles(Vec<(PathBuf, Option<SystemTime>)>);

impl SourceFiles {
    /// The files that the command names, and those beside them with the same extension. There are none unless it reloads.
    pub fn of(command: &ProgramCommand) -> Self {
        let named = command.arguments.iter().filter(|_| command.reloads).map(|word| command.directory.join(word));
        let files = named.filter(|path| path.is_file()).flat_map(|path| [neighbours(&path), vec![path]].concat());
        Self(files.map(|path| (path.clone(), modified(&path))).collect())
    }

    pub fn have_changed(&self) -> bool {
        self.0.iter().any(|(path, time)| modified(path) != *time)
    }
}

/// The other files in a script's folder that may be its modules.
fn neighbours(script: &Path) -> Vec<PathBuf> {
    let folder = script.extension().and(script.parent()).and_then(|folder| folder.read_dir().ok());
    let files = folder.into_iter().flatten().flatten().map(|entry| entry.path());
    files.filter(|path| path.extension() == script.extension() && path != script).take(MAX_NEIGHBOURS).collect()
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|metadata| metadata.modified()).ok()
}
