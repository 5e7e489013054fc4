//! Finds the files that a program must not read: the private parts of the homes near it, and the usual places of credentials.

use rustix::process::geteuid;
use std::collections::{BTreeSet, VecDeque};
use std::env;
use std::fs::DirEntry;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const SYSTEM_PATHS: [&str; 3] = ["/etc/pbft", "/run/credentials", "/run/secrets"];
const USER_PATHS: [&str; 7] = [".ssh", ".gnupg", ".aws", ".kube", ".docker", ".netrc", ".git-credentials"];
const PATH_VARIABLES: [&str; 2] = ["CREDENTIALS_DIRECTORY", "PBFT_SECRET_FILE"];

/// The private parts of a home. A copy with a further extension, such as `data.moved-1`, is private too.
const PRIVATE_FOLDERS: [&str; 3] = ["keys", "data", "backup-staging"];
const PRIVATE_FILES: [&str; 3] = ["config.toml", "initial-state", "gateway.secret"];

/// The number of levels beneath a folder at which homes are found.
const SEARCH_DEPTH: usize = 3;
/// Bounds the time for a search beneath one folder, which takes the nearest entries first.
const MAX_SEARCHED_ENTRIES: usize = 5000;

/// The canonical paths of the secrets. `homes` are those that the caller uses.
pub(super) fn find(homes: &[PathBuf], working_directory: &Path) -> BTreeSet<PathBuf> {
    let user_folder = env::home_dir();
    let mut secrets = Vec::from(SYSTEM_PATHS.map(PathBuf::from));
    secrets.extend(user_folder.iter().flat_map(|folder| USER_PATHS.map(|name| folder.join(name))));
    secrets.extend(PATH_VARIABLES.into_iter().filter_map(env::var_os).map(PathBuf::from));

    let mut searched = BTreeSet::from_iter(user_folder);
    searched.extend(working_directory.canonicalize());
    for home in homes.iter().cloned().chain(env::var_os("PBFT_HOME").map(PathBuf::from)) {
        // An organisation's homes share a folder, which may lie beside those of other organisations.
        for path in [std::path::absolute(&home), home.canonicalize()].into_iter().flatten() {
            searched.extend(path.ancestors().take(3).map(Path::to_owned));
        }
    }
    let mut found: BTreeSet<PathBuf> = searched.iter().flat_map(|folder| homes_beneath(folder)).collect();
    // Another user's keys are unreadable anyway, and a link in a false home could hide the program's own files.
    found.retain(|home| is_ours(home));
    found.extend(homes.iter().filter(|home| is_home(home)).cloned());
    for home in &found {
        secrets.extend(entries(home).filter(is_private).map(|entry| entry.path()));
    }

    let links: Vec<PathBuf> = secrets.iter().flat_map(|secret| links_in(secret)).collect();
    secrets.extend(links);
    // The disks hold every secret.
    secrets.push(PathBuf::from("/dev"));
    secrets.iter().filter_map(|secret| secret.canonicalize().ok()).collect()
}

fn homes_beneath(folder: &Path) -> Vec<PathBuf> {
    // Deeper beneath the root are the kernel's files and other machines' disks.
    let depth = if folder.parent().is_none() { 1 } else { SEARCH_DEPTH };
    let mut queue = VecDeque::from([(folder.to_owned(), depth)]);
    let mut entries_left = MAX_SEARCHED_ENTRIES;
    let mut homes = Vec::new();
    while let Some((folder, depth)) = queue.pop_front() {
        if is_home(&folder) {
            homes.push(folder.clone());
        }
        let Some(depth) = depth.checked_sub(1) else { continue };
        for entry in entries(&folder).take(entries_left) {
            entries_left = entries_left.saturating_sub(1);
            if entry.file_type().is_ok_and(|kind| !kind.is_file()) && !is_private(&entry) {
                queue.push_back((entry.path(), depth));
            }
        }
    }
    homes
}

/// A home has no genesis before its ceremony ends, and no keys if they are systemd's credentials.
fn is_home(folder: &Path) -> bool {
    let has = |name| folder.join(name).exists();
    has("keys/transport.key") || (has("genesis.toml") && has("config.toml"))
}

fn is_private(entry: &DirEntry) -> bool {
    let name = entry.file_name();
    let name = name.to_string_lossy();
    let is_named = |private: &&str| name.strip_prefix(private).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    PRIVATE_FILES.iter().any(is_named) || (PRIVATE_FOLDERS.iter().any(is_named) && entry.path().is_dir())
}

fn links_in(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    entries(folder).filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink())).map(|entry| entry.path())
}

/// Root can read the keys of every user.
fn is_ours(home: &Path) -> bool {
    let user = geteuid();
    user.is_root() || home.metadata().is_ok_and(|found| [0, user.as_raw()].contains(&found.uid()))
}

fn entries(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    folder.read_dir().into_iter().flatten().flatten()
}
