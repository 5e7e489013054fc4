//! Starts and stops replica processes.

use crate::wait_until;
use pbft_invariant::{BROKEN, UNDERFLOW};
use rustix::process::{Pid, kill_process};
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

pub use rustix::process::Signal;

/// Time that [`Process::stop`] allows for a clean exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of log lines printed after a panic.
const LOG_TAIL: usize = 25;

/// A child process that writes its output to a log file. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Runs `command` and appends its output to `log`. The child stays in our process group, so Ctrl-C stops it too.
    pub fn spawn(command: &mut Command, log: PathBuf) -> io::Result<Self> {
        Self::start(command.stdin(Stdio::null()), log)
    }

    /// Runs a `pbft replica` or `pbft byzantine` command that cannot outlive this process, even after SIGKILL: its standard
    /// input is a pipe from us, and it exits when the pipe closes. It has its own process group, so Ctrl-C reaches only us.
    pub(crate) fn spawn_supervised(command: &mut Command, log: PathBuf) -> io::Result<Self> {
        Self::start(command.arg("--end-with-stdin").stdin(Stdio::piped()).process_group(0), log)
    }

    fn start(command: &mut Command, log: PathBuf) -> io::Result<Self> {
        let output = OpenOptions::new().create(true).append(true).open(&log)?;
        Ok(Self { child: command.stdout(output.try_clone()?).stderr(output).spawn()?, log })
    }

    /// The process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The path of the log file.
    pub(crate) fn log_path(&self) -> &Path {
        &self.log
    }

    /// The contents of the log file; empty if it cannot be read.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The exit status, or `None` while the process is running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Blocks until the process exits.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }

    /// Sends a signal. Fails if the process has exited, because its ID may have been reused.
    pub fn signal(&mut self, signal: Signal) -> io::Result<()> {
        match self.exit_status() {
            Some(status) => Err(io::Error::other(format!("the process has exited ({status})"))),
            None => Ok(kill_process(Pid::from_child(&self.child), signal)?),
        }
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        // Both calls fail only if the process is already gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Asks a supervised process to exit, by closing its standard input.
    pub(crate) fn request_stop(&mut self) {
        self.child.stdin = None;
    }

    /// Asks a supervised process to exit, and kills it if it has not done so within five seconds.
    pub(crate) async fn stop(mut self) {
        self.request_stop();
        wait_until(STOP_TIMEOUT, async || self.exit_status()).await;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let state = self.exit_status().map_or_else(|| "running".to_owned(), |status| status.to_string());
        self.kill();
        // A failed test deletes its temporary directory, so this is the last chance to see the log.
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            let (earlier, tail) = lines.split_at(lines.len().saturating_sub(LOG_TAIL));
            // The cause of a failure is often an alarm that was logged long before it.
            let errors = earlier.iter().filter(|line| line.contains(" ERROR ")).take(LOG_TAIL);
            let shown: Vec<&str> = errors.chain(tail).copied().collect();
            eprintln!("--- errors and end of {} ({state}):\n{}", self.log.display(), shown.join("\n"));
        } else {
            // The cluster tolerates the loss of a replica, so a test would otherwise pass.
            debug_assert!(!self.log().contains(UNDERFLOW), "{UNDERFLOW} in this process:\n{}", self.log());
            debug_assert!(!self.log().contains(BROKEN), "{BROKEN} in this process:\n{}", self.log());
        }
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "a counter underflows in this process")]
    fn an_underflow_in_a_child_fails_the_test() {
        let folder = tempfile::tempdir().unwrap();
        let mut child = Process::spawn(Command::new("echo").arg(UNDERFLOW), folder.path().join("log")).unwrap();
        child.wait().unwrap();
    }
}
