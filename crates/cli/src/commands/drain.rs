//! `pbft drain`: stops a local replica with SIGTERM and waits for its process to exit.

use pbft_admin::diagnosis::drain::{self, Dispensable};
use pbft_admin::options::load_replica;
use pbft_client::command::client_home::run_until_interrupted;
use pbft_node::Home;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, print_text, print_warning};
use pbft_storage::{FileDisk, LockError};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde::Serialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Interval between checks for the process's exit when no pidfd is available.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Stop a replica on this machine without interrupting clients.
///
/// A primary first hands over to the next one. The command returns once the process has exited. It refuses, with exit code 4,
/// if the cluster would lose its quorum. SIGTERM stops a replica in the same way, but always. The exit code is 1 if the replica is
/// not running, and 5 if it does not answer over HTTP.
#[derive(clap::Args)]
#[command(after_help = "Example (in a rolling restart, wait until this replica is ready before draining the next):\
        \n  pbft drain --home net/replica-0\
        \n  pbftd start --home net/replica-0 &\
        \n  until pbftd healthcheck --home net/replica-0; do sleep 1; done")]
pub struct Drain {
    /// The replica's home directory.
    #[arg(long, env = "PBFT_HOME")]
    home: PathBuf,
    /// How long to wait for the process to exit.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = pbft_text::duration::parse_time)]
    timeout: Duration,
    /// Stop the replica even if the others are no quorum, which stops the cluster, or if it does not answer over HTTP.
    #[arg(long)]
    force: bool,
    /// The replica's HTTP address, if it differs from the one in config.toml.
    #[arg(long, env = "PBFT_HTTP", value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    replica: u32,
    /// The process that was stopped, or `None` if the replica was not running.
    pid: Option<u32>,
}

impl Drain {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.drain(), |output| match output.pid {
            Some(pid) => print_text(&format!("replica {} has stopped (process {pid})", output.replica)),
            None => print_text(&format!("replica {} is not running", output.replica)),
        })
    }

    fn drain(&self) -> Result<(Output, ExitCode), Failure> {
        // The keys may be systemd credentials, which only the service can read.
        let replica = Home::read_config(&self.home)?.replica.0;
        let data = self.home.join("data");
        let holder = match FileDisk::holder(&data) {
            Err(LockError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => None,
            other => other.map_err(Failure::io)?,
        };
        let Some(pid) = holder else { return Ok((Output { ok: false, replica, pid: None }, ExitCode::No)) };
        if !self.force {
            self.check_quorum()?;
        }
        if !terminate(pid, &data.join("LOCK"), self.timeout)? {
            let message = format!("replica {replica} (process {pid}) has not stopped after {:?}: check its log", self.timeout);
            return Err(Failure::new(ExitCode::Unknown, "NotStopped", message));
        }
        Ok((Output { ok: true, replica, pid: Some(pid) }, ExitCode::Yes))
    }

    fn check_quorum(&self) -> Result<(), Failure> {
        let replica = load_replica(&self.home, self.http)?;
        let reason = run_until_interrupted(async { Ok(drain::check(&replica).await?) })?;
        if reason == Dispensable::QuorumAlreadyLost {
            print_warning("this replica hears from less than a quorum already");
        }
        Ok(())
    }
}

/// Sends SIGTERM to the holder of `lock` and returns whether it exited in time.
///
/// Waiting for the lock is not enough: the ports are free, and a service manager can restart the replica, only after the exit.
fn terminate(pid: u32, lock: &Path, timeout: Duration) -> Result<bool, Failure> {
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let process = process.ok_or_else(|| Failure::io(format!("data/LOCK contains the invalid process id {pid}")))?;
    let failed = |error| Failure::io(format!("cannot stop process {pid}: {error}"));
    // Open the pidfd before checking the process, so that the signal cannot reach a later process with the same pid.
    #[cfg(target_os = "linux")]
    let pidfd = platform::open_pidfd(process).map_err(failed)?;
    // A replica in a container writes its pid in that container, which is an unrelated process here.
    if !platform::is_holder(process, lock)? {
        let message = format!(
            "data/LOCK names process {pid}, which is not this replica or belongs to another user: stop a replica in a container \
             with its engine (for example `docker stop`), or run this command as the replica's user"
        );
        return Err(Failure::new(ExitCode::Io, "NotOurs", message));
    }
    #[cfg(target_os = "linux")]
    if let Some(pidfd) = pidfd {
        return platform::terminate_by_pidfd(&pidfd, timeout).map_err(failed);
    }
    terminate_by_pid(process, timeout).map_err(failed)
}

/// Fallback for systems without pidfd: sends SIGTERM by pid and polls until the process is gone or a zombie.
fn terminate_by_pid(process: Pid, timeout: Duration) -> Result<bool, Errno> {
    kill_process(process, Signal::TERM)?;
    let start = Instant::now();
    while test_kill_process(process).is_ok() && !platform::is_zombie(process) {
        if start.elapsed() >= timeout {
            return Ok(false);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(true)
}

/// Process control through pidfd and `/proc`.
#[cfg(target_os = "linux")]
mod platform {
    use pbft_os::command::failure::Failure;
    use pbft_os::process::holds_lock;
    use procfs_core::FromRead;
    use procfs_core::process::Stat;
    use rustix::event::{PollFd, PollFlags, poll};
    use rustix::io::Errno;
    use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal, test_kill_process};
    use std::os::fd::OwnedFd;
    use std::path::Path;
    use std::time::Duration;

    /// Returns `None` if the kernel does not support pidfd.
    pub fn open_pidfd(process: Pid) -> Result<Option<OwnedFd>, Errno> {
        match pidfd_open(process, PidfdFlags::empty()) {
            Err(Errno::NOSYS) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Sends SIGTERM and returns whether the process exited in time.
    pub fn terminate_by_pidfd(pidfd: &OwnedFd, timeout: Duration) -> Result<bool, Errno> {
        pidfd_send_signal(pidfd, Signal::TERM)?;
        let timeout = timeout.try_into().ok();
        Ok(poll(&mut [PollFd::new(pidfd, PollFlags::IN)], timeout.as_ref())? > 0)
    }

    /// Whether the process has locked `file`, and this user may stop it.
    pub fn is_holder(process: Pid, file: &Path) -> Result<bool, Failure> {
        Ok(holds_lock(process.as_raw_pid().cast_unsigned(), file) && test_kill_process(process).is_ok())
    }

    /// Whether all threads of the process have exited, but its parent has not reaped it yet.
    pub fn is_zombie(process: Pid) -> bool {
        let stat = Stat::from_file(format!("/proc/{}/stat", process.as_raw_nonzero()));
        stat.is_ok_and(|stat| stat.state == 'Z' && stat.num_threads == 1)
    }
}

/// Process inspection through `lsof` and `ps`, both of which macOS includes.
#[cfg(not(target_os = "linux"))]
mod platform {
    use pbft_os::command::failure::Failure;
    use rustix::process::Pid;
    use std::path::Path;
    use std::process::Command;

    /// Whether the process has `file` open. False if its descriptors cannot be read.
    pub fn is_holder(process: Pid, file: &Path) -> Result<bool, Failure> {
        let pid = process.as_raw_nonzero().to_string();
        let listed = Command::new("lsof").args(["-t", "-a", "-p", &pid, "--"]).arg(file).output();
        let listed = listed.map_err(|error| Failure::io(format!("cannot run lsof to identify process {pid}: {error}")))?;
        Ok(listed.stdout.trim_ascii() == pid.as_bytes())
    }

    /// Whether the process has exited, but its parent has not reaped it yet.
    pub fn is_zombie(process: Pid) -> bool {
        let state = Command::new("ps").args(["-o", "stat=", "-p", &process.as_raw_nonzero().to_string()]).output();
        state.is_ok_and(|state| state.stdout.trim_ascii().starts_with(b"Z"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    #[test]
    fn a_process_that_does_not_hold_the_lock_is_not_signalled() {
        let folder = tempfile::tempdir().unwrap();
        let _held = FileDisk::open(folder.path()).unwrap();
        let mut other = Command::new("sleep").arg("60").spawn().unwrap();
        let lock = folder.path().join("LOCK");
        assert_eq!(platform::is_holder(rustix::process::getpid(), &lock), Ok(true));
        assert_eq!(terminate(other.id(), &lock, Duration::from_millis(100)).unwrap_err().code, "NotOurs");
        assert!(other.try_wait().unwrap().is_none(), "the process is still running");
        other.kill().unwrap();
        other.wait().unwrap();
    }

    #[test]
    fn the_fallback_detects_an_exit_before_the_process_is_reaped() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        assert_eq!(terminate_by_pid(Pid::from_child(&child), Duration::from_secs(30)), Ok(true));
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    }

    #[test]
    fn the_fallback_times_out_if_the_process_keeps_running() {
        let script = "trap '' TERM; echo; exec sleep 60";
        let mut child = Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap(); // SIGTERM is ignored from here on
        assert_eq!(terminate_by_pid(Pid::from_child(&child), Duration::from_millis(100)), Ok(false));
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
