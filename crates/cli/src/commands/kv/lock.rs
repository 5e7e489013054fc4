//! `pbft lock`: holds a lock until a signal, or while a command runs.

use super::child::Child;
use super::connection::{Signals, lost, with_signals};
use super::contender::{HolderJson, LeaseOptions, give_up, hold};
use super::stream::Lines;
use pbft_client::command::client_home::ClientOptions;
use pbft_kv::Store;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{self, Format, escape_path};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;
use tokio::process::Command;

/// The time from SIGTERM to SIGKILL per second of the lease: half of the margin that is left when it can no longer be relied on.
const GRACE_MILLIS_PER_SECOND: u64 = 100;

/// Hold a lock, or run a command under it.
///
/// Waits for the lock, however long that takes. Without COMMAND, prints the holder's key and the fencing token, and holds the lock
/// until Ctrl-C or SIGTERM.
///
/// COMMAND gets the key in PBFT_LOCK_KEY and ETCD_LOCK_KEY, and the token in PBFT_LOCK_TOKEN and ETCD_LOCK_REV. Its exit code is
/// passed on. If the lock is lost or its lease cannot be renewed in time, COMMAND is stopped and the exit code is 5.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft lock --home net/client-0 backup -- ./backup.sh --full\
        \n  pbft lock --ttl 30 backup -- sh -c 'echo $PBFT_LOCK_TOKEN'\
        \n  pbft lock -o json backup")]
pub struct Lock {
    /// The lock's name.
    name: String,
    /// The command to run, with its arguments.
    #[arg(trailing_var_arg = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    lease: LeaseOptions,
    #[command(flatten)]
    options: ClientOptions,
}

impl Lock {
    /// Returns the process's exit code, because that of the command can be any.
    pub fn run(self) -> ExitCode {
        let ended = with_signals(&self.options, async |store, signals| self.lock(store, signals).await);
        ended.unwrap_or_else(|failure| output::end(self.options.format.fail(&failure)).into())
    }

    async fn lock(&self, store: &Store, signals: &mut Signals) -> Result<ExitCode, Failure> {
        let acquire = async |lease| pbft_kv::Lock::acquire(lease, &self.name).await;
        let lock = self.lease.wait_for_turn(store, signals, &self.name, acquire).await?;
        self.announce(&lock).await;
        let ended = match self.command.split_first() {
            None => Ok(output::end(hold(&lock, signals, "the lock").await?).into()),
            Some((program, arguments)) => match spawn(&lock, program, arguments) {
                Ok(child) => Ok(supervise(&lock, child, signals).await?.into()),
                Err(failure) => Err(failure),
            },
        };
        give_up(signals, lock.release()).await;
        ended
    }

    async fn announce(&self, lock: &pbft_kv::Lock) {
        let mut lines = Lines::new();
        if self.options.format == Format::Json {
            lines.json(&json!(HolderJson::from(lock)));
        } else if self.command.is_empty() {
            lines.key(lock.key());
            lines.text(&format!("token {}", lock.token()));
        }
        lines.send().await;
    }
}

fn spawn(lock: &pbft_kv::Lock, program: &OsStr, arguments: &[OsString]) -> Result<Child, Failure> {
    let (key, token) = (OsStr::from_bytes(lock.key()), lock.token().to_string());
    let mut command = Command::new(program);
    command.args(arguments).env("PBFT_LOCK_KEY", key).env("PBFT_LOCK_TOKEN", &token);
    command.env("ETCD_LOCK_KEY", key).env("ETCD_LOCK_REV", &token);
    Child::spawn(&mut command).map_err(|error| Failure::io(format!("cannot run {}: {error}", escape_path(program.as_ref()))))
}

/// Waits for the command's exit code. A signal is passed on, and the lock is kept until the command has exited.
async fn supervise(lock: &pbft_kv::Lock, mut child: Child, signals: &mut Signals) -> Result<u8, Failure> {
    let mut loss = pin!(lock.lost());
    loop {
        tokio::select! {
            // If this process was paused and both have happened, the command may have run without the lock.
            biased;
            loss = &mut loss => {
                child.stop(Duration::from_millis(lock.lease().ttl().saturating_mul(GRACE_MILLIS_PER_SECOND))).await;
                return Err(lost("the command was stopped because the lock", loss));
            }
            code = child.wait() => return code.map_err(Failure::io),
            signal = signals.next() => child.forward(signal),
        }
    }
}
