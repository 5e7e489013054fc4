//! Operations on files and directories whose errors name the path.

use crate::directory::{create_directory, parent_directory, sync_directory};
use crate::output::Kind;
use crate::temporary::{TemporaryDirectory, unless_removed};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// A failed operation on a file or a directory.
#[derive(Debug, thiserror::Error)]
pub enum PathError {
    /// A file cannot be written, or must not be replaced.
    #[error("cannot write {}: {error}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The cause. Its kind is [`io::ErrorKind::AlreadyExists`] if the file must not be replaced.
        error: io::Error,
    },
    /// A file or a directory cannot be renamed.
    #[error("cannot move {} to {}: {error}", from.display(), to.display())]
    Move {
        /// The old name.
        from: PathBuf,
        /// The new name.
        to: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// Any other operation has failed.
    #[error("cannot {operation} {}: {error}", path.display())]
    Other {
        /// The operation as a verb, such as "read".
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
}

impl PathError {
    /// The error of an operation other than writing or renaming.
    pub fn new(operation: &'static str, path: &Path, error: io::Error) -> Self {
        Self::Other { operation, path: path.to_owned(), error }
    }

    /// The error for a file that cannot be written, or must not be replaced.
    pub fn write(path: &Path, error: io::Error) -> Self {
        Self::Write { path: path.to_owned(), error }
    }
}

/// Writes a whole file atomically.
pub fn write_file(kind: Kind, path: &Path, contents: impl AsRef<[u8]>) -> Result<(), PathError> {
    kind.write(path, contents.as_ref()).map_err(|error| PathError::write(path, error))
}

/// Copies a file of any size atomically.
pub fn copy_file(kind: Kind, from: &Path, to: &Path) -> Result<(), PathError> {
    let mut source = File::open(from).map_err(|error| PathError::new("read", from, error))?;
    let copied = kind.create(to).and_then(|output| io::copy(&mut source, &mut output.file()).and_then(|_| output.commit()));
    copied.map_err(|error| PathError::write(to, error))
}

/// Renames a file or a directory durably.
pub fn rename(from: &Path, to: &Path) -> Result<(), PathError> {
    // A temporary directory that is partly removed must not get its final name.
    let renamed = unless_removed(|| fs::rename(from, to));
    let renamed = renamed.and_then(|()| [to, from].map(parent_directory).into_iter().try_for_each(sync_directory));
    renamed.map_err(|error| PathError::Move { from: from.to_owned(), to: to.to_owned(), error })
}

/// Durably creates a directory and its parents, if they are missing.
pub fn make_folder(path: &Path) -> Result<(), PathError> {
    create_directory(path).map_err(|error| PathError::new("create", path, error))
}

/// Creates a private directory in `parent`, which is removed when it is dropped.
pub fn temporary_directory(parent: &Path) -> Result<TemporaryDirectory, PathError> {
    TemporaryDirectory::create(parent).map_err(|error| PathError::new("create a directory in", parent, error))
}
