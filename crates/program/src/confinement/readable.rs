//! Expresses "everything except the secrets" as a list of paths, because Landlock can only allow a path with all beneath it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The largest trees that hold none of the `secrets`, which are canonical paths.
pub(super) fn all_except(secrets: &BTreeSet<PathBuf>, working_directory: &Path) -> BTreeSet<PathBuf> {
    let above_secrets: BTreeSet<&Path> = secrets.iter().flat_map(|secret| secret.ancestors().skip(1)).collect();
    let mut paths = BTreeSet::new();
    for folder in &above_secrets {
        let entries = folder.read_dir().into_iter().flatten().flatten();
        // A rule for a link would apply to its target, which may be a secret.
        paths.extend(entries.filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_symlink())).map(|entry| entry.path()));
    }
    // The way to the program may lead through a folder that cannot be listed.
    if let Ok(directory) = working_directory.canonicalize() {
        paths.extend(directory.ancestors().map(Path::to_owned));
    }
    paths.retain(|path| !above_secrets.contains(path.as_path()) && !path.ancestors().any(|ancestor| secrets.contains(ancestor)));
    paths
}
