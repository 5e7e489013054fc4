//! Creates and syncs directories, so that new entries survive a power failure.

use crate::temporary::unless_removed;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

/// The directory that holds `path`; `.` for a bare name.
pub fn parent_directory(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Durably creates a directory and its missing parents.
pub fn create_directory(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).collect();
    // A temporary directory that was removed must not return as a parent.
    unless_removed(|| fs::create_dir_all(path))?;
    missing.into_iter().try_for_each(|created| sync_directory(parent_directory(created)))
}

/// Makes a directory's entries durable, unless its permissions or its file system rule that out.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    match File::open(path).and_then(|directory| directory.sync_all()) {
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            Ok(())
        }
        synced => synced,
    }
}
