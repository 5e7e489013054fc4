//! Replaces the contents of a home that cannot be renamed, because it or its `data/` is on a disk of its own.

use super::error::RestoreError;
use super::notice::Notice;
use crate::ceremony::keys::{check_stopped, create_journal_for};
use pbft_crypto::SecretKey;
use pbft_os::paths::{PathError, copy_file, make_folder, rename, temporary_directory};
use pbft_os::{Kind, TEMPORARY_PREFIX, parent_directory};
use procfs_core::{FromRead, MountEntry};
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The proposal for the home's keys, from which a repeated command learns what the first one asked for.
pub const ADMISSION_FILE: &str = "admission.toml";
const OLD_PREFIX: &str = "replica.old-";
const OLD_SETTINGS: Kind = Kind { name: "a copy of the settings", private: true, replaces: None };

pub fn has_own_disk(home: &Path) -> bool {
    let data = home.join("data");
    data.is_symlink() || is_mount_point(&data) || is_mount_point(home)
}

fn is_mount_point(path: &Path) -> bool {
    let Ok(path) = path.canonicalize() else { return false };
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    if device(&path) != device(parent_directory(&path)) {
        return true;
    }
    // A bind mount can have the device of its parent.
    let mounts = Vec::<MountEntry>::from_file("/proc/self/mounts").unwrap_or_default();
    mounts.iter().any(|mount| Path::new(&mount.fs_file) == path)
}

/// Whether an entry belongs to the file system or to a run of this command, and not to the replica.
pub fn is_ignored(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name == "lost+found" || name.starts_with(OLD_PREFIX) || name.starts_with(TEMPORARY_PREFIX)
}

/// Moves the files in `new` into the home, with a new journal. If this is interrupted, the command can be repeated.
pub fn replace_contents(home: &Path, new: &Path, keys: [&SecretKey; 2], notify: &dyn Fn(Notice)) -> Result<(), RestoreError> {
    check_stopped(home)?;
    let data = home.join("data");
    if !data.exists() {
        make_folder(&data)?;
    }
    // Files cannot be renamed from one disk to another.
    let journal = temporary_directory(&data)?;
    create_journal_for(journal.path(), keys)?;

    // The old keys leave before their journal.
    set_aside(home, &["data"], notify)?;
    set_aside(&data, &[], notify)?;
    move_into(&data, &entries(&journal.path().join("data"), &[])?)?;
    move_into(home, &entries(new, &[ADMISSION_FILE])?)?;
    // A repeated command takes this file to mean that the home is complete.
    Ok(move_into(home, &[new.join(ADMISSION_FILE)])?)
}

fn set_aside(folder: &Path, except: &[&str], notify: &dyn Fn(Notice)) -> Result<(), PathError> {
    let mut remains = entries(folder, except)?;
    if remains.is_empty() {
        return Ok(());
    }
    // The admission must not outlast the keys that it proposes.
    remains.sort_by_key(|path| !path.ends_with(ADMISSION_FILE));
    let mut candidates = (1..u32::MAX).map(|number| folder.join(format!("{OLD_PREFIX}{number}")));
    let old = candidates.find(|old| !old.exists()).unwrap_or_default();
    make_folder(&old)?;
    for path in remains {
        let target = old.join(path.file_name().unwrap_or_default());
        if path.ends_with("config.toml") {
            // The original stays until it is replaced, so that a repeated command still finds the settings.
            copy_file(OLD_SETTINGS, &path, &target)?;
        } else {
            rename(&path, &target)?;
        }
    }
    notify(Notice::ContentsSetAside { folder: folder.to_owned(), old });
    Ok(())
}

fn entries(folder: &Path, except: &[&str]) -> Result<Vec<PathBuf>, PathError> {
    let unreadable = |error: std::io::Error| PathError::new("list", folder, error);
    let mut paths = Vec::new();
    for entry in folder.read_dir().map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        if !is_ignored(&name) && except.iter().all(|kept| name != *kept) {
            paths.push(folder.join(name));
        }
    }
    Ok(paths)
}

fn move_into(folder: &Path, paths: &[PathBuf]) -> Result<(), PathError> {
    paths.iter().try_for_each(|path| rename(path, &folder.join(path.file_name().unwrap_or_default())))
}
