//! Reports the result of a backup in a file, which node_exporter's textfile collector serves to Prometheus.

use crate::backup::store::Stored;
use pbft_os::paths::{PathError, write_file};
use pbft_os::{Kind, read_text};
use pbft_text::Limit;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

const KIND: Kind =
    Kind { name: "a file of backup metrics", private: false, replaces: Some(|start| start.starts_with(b"# HELP pbft_backup")) };
const FAILED: &str = "pbft_backup_failed";
const LAST_SUCCESS: &str = "pbft_backup_last_success_timestamp_seconds";

/// Calls `run`, which stores a backup, and writes its result to the file at `path`.
pub fn with_metrics<E: From<PathError>>(path: &Path, run: impl FnOnce() -> Result<Stored, E>) -> Result<Stored, E> {
    if !path.exists() {
        // A first run that hangs or is killed must raise an alert too. An error here recurs below.
        let _ = write(path, None);
    }
    let result = run();
    let reported = write(path, result.as_ref().ok().map(|stored| stored.backup.time));
    let stored = result?;
    reported?;
    Ok(stored)
}

/// Writes the file. `success` is the time at which the backup began, or `None` if it failed.
fn write(path: &Path, success: Option<SystemTime>) -> Result<(), PathError> {
    let earlier = || read_text(path, Limit::CONFIG).ok()?.split_whitespace().last()?.parse().ok();
    let time: u64 = success.and_then(|time| Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())).or_else(earlier).unwrap_or(0);
    // The collector refuses equal series from two files.
    let name = path.file_stem().unwrap_or_default().to_string_lossy().replace(|char: char| !char.is_ascii_alphanumeric(), "-");
    let gauge =
        |metric, help, value| format!("# HELP {metric} {help}\n# TYPE {metric} gauge\n{metric}{{backup=\"{name}\"}} {value}\n");
    let failed = gauge(FAILED, "1 if the last backup failed or was not current.", u64::from(success.is_none()));
    write_file(KIND, path, failed + &gauge(LAST_SUCCESS, "Start of the last successful backup.", time))?;
    // The collector runs as another user.
    let shared = if path.is_file() { fs::set_permissions(path, Permissions::from_mode(0o644)) } else { Ok(()) };
    shared.map_err(|error| PathError::new("set the mode of", path, error))
}
