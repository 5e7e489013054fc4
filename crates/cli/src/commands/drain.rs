//! `pbft drain`.

use super::replica::load;
use crate::failure::Failure;
use crate::output::{FormatOption, print_text};
use pbft_node::ExitCode;
use pbft_storage::{FileDisk, LockError};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::Serialize;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Stop a replica of this machine without a pause for its clients.
///
/// Stop a replica of this machine. A primary hands over to the next one first, so that clients notice nothing; the command returns
/// once the process has ended. SIGTERM does the same. Exit code 1 if the replica does not run.
#[derive(clap::Args)]
#[command(
    after_help = "Example, a rolling restart; the next replica only once this one is ready:\n  pbft drain --home net/replica-0\n  pbftd start --home net/replica-0 &\n  until pbftd healthcheck --home net/replica-0; do sleep 1; done"
)]
pub struct Drain {
    /// The replica's folder.
    #[arg(long, env = "PBFT_HOME")]
    home: PathBuf,
    /// How long to wait for its end.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = crate::client_home::parse_time)]
    timeout: Duration,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    replica: u32,
    /// The process that was stopped; none if the replica did not run.
    pid: Option<u32>,
}

impl Drain {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.drain(), |output| match output.pid {
            Some(pid) => print_text(&format!("replica {} has stopped (process {pid})", output.replica)),
            None => print_text(&format!("replica {} does not run", output.replica)),
        })
    }

    fn drain(&self) -> Result<(Output, ExitCode), Failure> {
        let home = load(&self.home)?;
        let replica = home.config.replica.0;
        let holder = match FileDisk::holder(&home.data()) {
            Err(LockError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => None,
            other => other.map_err(Failure::io)?,
        };
        let Some(pid) = holder else { return Ok((Output { ok: false, replica, pid: None }, ExitCode::No)) };
        if !terminate(pid, &home.data().join("LOCK"), self.timeout)? {
            let message = format!("replica {replica} (process {pid}) has not stopped after {:?}: look at its log", self.timeout);
            return Err(Failure::new(ExitCode::Unknown, "NotStopped", message));
        }
        Ok((Output { ok: true, replica, pid: Some(pid) }, ExitCode::Yes))
    }
}

/// SIGTERM to who holds the lock. Whether the process has ended in time: only then are its ports free, and may a service manager be
/// asked to start it.
fn terminate(pid: u32, lock: &Path, timeout: Duration) -> Result<bool, Failure> {
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let process = process.ok_or_else(|| Failure::io(format!("data/LOCK names process {pid}, which cannot be")))?;
    let failed = |error| Failure::io(format!("cannot stop process {pid}: {error}"));
    let process = pidfd_open(process, PidfdFlags::empty()).map_err(failed)?;
    if !has_open(pid, lock) {
        let message = format!(
            "data/LOCK names process {pid}, which here is another one, or another user's: stop a container's replica with its engine, as by \
             `docker stop`, and another user's as that user"
        );
        return Err(Failure::new(ExitCode::Io, "NotOurs", message));
    }
    let stopped = || {
        pidfd_send_signal(&process, Signal::TERM)?;
        let timeout = timeout.try_into().ok();
        poll(&mut [PollFd::new(&process, PollFlags::IN)], timeout.as_ref())
    };
    Ok(stopped().map_err(failed)? > 0)
}

/// A container's replica writes the number that it has in there.
fn has_open(pid: u32, file: &Path) -> bool {
    let place = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
    let Ok(open) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    place(file).is_some_and(|file| open.flatten().any(|one| place(&one.path()) == Some(file)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_holds_the_lock_is_ended() {
        let folder = tempfile::tempdir().unwrap();
        let _held = FileDisk::open(folder.path()).unwrap();
        let mut other = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let lock = folder.path().join("LOCK");
        assert!(has_open(std::process::id(), &lock));
        assert_eq!(terminate(other.id(), &lock, Duration::from_millis(100)).unwrap_err().code, "NotOurs");
        assert!(other.try_wait().unwrap().is_none(), "it goes on");
        other.kill().unwrap();
        other.wait().unwrap();
    }
}
