//! Reads and writes the files that commands name, and converts file errors to failures.

use crate::failure::Failure;
use pbft_files::{Kind, Limit, ReadError, TEMPORARY_PREFIX, parent_directory, read_bytes, read_stream, sync_directory};
use pbft_node::ExitCode;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tempfile::{Builder, TempDir};

/// Reads a file, or standard input if `path` is `-`.
pub fn read_input(path: &Path, limit: Limit) -> Result<Vec<u8>, ReadError> {
    if is_stdin(path) { read_stream(io::stdin().lock(), limit) } else { read_bytes(path, limit) }
}

/// Writes a whole file atomically.
pub fn write_file(kind: Kind, path: &Path, contents: impl AsRef<[u8]>) -> Result<(), Failure> {
    kind.write(path, contents.as_ref()).map_err(|error| write_failure(path, &error))
}

/// Copies a file of any size atomically.
pub fn copy_file(kind: Kind, from: &Path, to: &Path) -> Result<(), Failure> {
    let mut source = File::open(from).map_err(|error| path_failure("read", from, &error))?;
    let copied = kind.create(to).and_then(|output| io::copy(&mut source, &mut output.file()).and_then(|_| output.commit()));
    copied.map_err(|error| write_failure(to, &error))
}

/// Renames a file or a directory durably.
pub fn rename(from: &Path, to: &Path) -> Result<(), Failure> {
    let renamed = fs::rename(from, to).and_then(|()| [to, from].map(parent_directory).into_iter().try_for_each(sync_directory));
    renamed.map_err(|error| Failure::io(format!("cannot move {} to {}: {error}", from.display(), to.display())))
}

/// Creates a private directory in `parent`, which is removed when it is dropped.
pub fn temporary_directory(parent: &Path) -> Result<TempDir, Failure> {
    let created = Builder::new().prefix(TEMPORARY_PREFIX).permissions(Permissions::from_mode(0o700)).tempdir_in(parent);
    created.map_err(|error| path_failure("create a directory in", parent, &error))
}

/// The failure of an operation on a file or a directory.
pub fn path_failure(operation: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot {operation} {}: {error}", path.display()))
}

/// The name of an input in messages.
pub fn input_name(path: &Path) -> String {
    if is_stdin(path) { "standard input".to_owned() } else { path.display().to_string() }
}

/// The failure for a file that cannot be written, or must not be replaced.
pub fn write_failure(path: &Path, error: &io::Error) -> Failure {
    let message = format!("cannot write {}: {error}", path.display());
    match error.kind() {
        ErrorKind::AlreadyExists => Failure::new(ExitCode::Io, "Exists", message),
        _ => Failure::io(message),
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}
