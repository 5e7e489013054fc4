//! The command that `pbft lock` runs, and the means to stop it.

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::fs;
use std::io::{self, IsTerminal, stdin};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{self, Command};
use tokio::time::timeout;

/// A running command. It gets a process group of its own, so that signals reach its children too, unless standard input is a
/// terminal: another group could not read from that.
pub struct Child {
    process: process::Child,
    group: Option<Pid>,
    watchdog: Option<process::Child>,
}

impl Child {
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let has_group = !stdin().is_terminal();
        if has_group {
            command.process_group(0);
        }
        let process = command.spawn()?;
        let watchdog = process.id().and_then(|id| watchdog(&format!("{}{id}", if has_group { "-" } else { "" })).ok());
        Ok(Self { group: pid(&process).filter(|_| has_group), process, watchdog })
    }

    /// Waits for the exit, and returns the exit code as a shell reports it.
    pub async fn wait(&mut self) -> io::Result<u8> {
        self.process.wait().await.map(shell_code)
    }

    /// Passes on a signal that this process received.
    pub fn forward(&self, signal: Signal) {
        // The terminal has sent Ctrl-C to the command already.
        if self.group.is_some() || signal != Signal::INT {
            self.signal(&self.ungrouped(), signal);
        }
    }

    /// Sends SIGTERM, and SIGKILL to whatever is left once the command has exited or `grace` has passed.
    pub async fn stop(&mut self, grace: Duration) {
        // Children whose parent exits leave the tree, so remember them.
        let ungrouped = self.ungrouped();
        self.signal(&ungrouped, Signal::TERM);
        let _ = timeout(grace, self.process.wait()).await;
        self.signal(&[ungrouped, self.ungrouped()].concat(), Signal::KILL);
        let _ = self.process.wait().await;
    }

    /// The processes to signal one by one, if the command has no group.
    fn ungrouped(&self) -> Vec<Pid> {
        pid(&self.process).filter(|_| self.group.is_none()).map(process_tree).unwrap_or_default()
    }

    fn signal(&self, ungrouped: &[Pid], signal: Signal) {
        // A call fails if its target is gone, or belongs to another user.
        if let Some(group) = self.group {
            let _ = kill_process_group(group, signal);
        }
        for process in ungrouped {
            let _ = kill_process(*process, signal);
        }
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // The watchdog must die before its pipe closes.
        if let Some(watchdog) = &mut self.watchdog {
            let _ = watchdog.start_kill();
        }
    }
}

/// Starts a shell that kills `target` when its standard input closes, as it does if this process is killed. Without it the command
/// would run on after the lease has expired.
fn watchdog(target: &str) -> io::Result<process::Child> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"read -r line; kill -s KILL -- "$1""#, "pbft-lock-watchdog", target]);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()
}

/// A process and its descendants, parents first. Without Linux's `/proc`, it is only the process.
fn process_tree(root: Pid) -> Vec<Pid> {
    let (mut tree, mut unvisited) = (Vec::new(), vec![root]);
    while let Some(parent) = unvisited.pop() {
        tree.push(parent);
        for thread in fs::read_dir(format!("/proc/{}/task", parent.as_raw_nonzero())).into_iter().flatten().flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            unvisited.extend(children.split_whitespace().filter_map(|child| Pid::from_raw(child.parse().ok()?)));
        }
    }
    tree
}

fn pid(process: &process::Child) -> Option<Pid> {
    Pid::from_raw(process.id()?.try_into().ok()?)
}

fn shell_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal()?.checked_add(128));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}
