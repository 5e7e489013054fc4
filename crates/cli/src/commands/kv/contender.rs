//! The steps that `pbft lock` and `pbft elect` share: waiting for a turn, holding it, and giving it up.

use super::connection::{Signals, exit_code, failure, lost};
use super::receipt_file::{ReceiptFile, ReceiptOption};
use super::text::{KeyJson, lease_hex};
use pbft_kv::{Error, Lease, Lock, Loss, Store};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_warning;
use pbft_services::kv::{Command, KeyRange, Range, Sort, SortField, StoreError};
use serde::Serialize;
use std::time::Duration;
use tokio::time::sleep;

/// The time before a signal can cancel a revocation. The Ctrl-C that ended a command may still be pending.
const MIN_REVOCATION_WAIT: Duration = Duration::from_secs(2);

/// The lease of a lock's holder or of a leader.
#[derive(clap::Args)]
pub struct LeaseOptions {
    /// The lease's time to live in seconds. If this process dies, the next contender waits that long.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    ttl: u64,
    #[command(flatten)]
    receipt: ReceiptOption,
}

/// A held lock in JSON.
#[derive(Serialize)]
pub struct HolderJson {
    ok: bool,
    #[serde(flatten)]
    key: KeyJson,
    token: u64,
    lease: String,
}

impl From<&Lock> for HolderJson {
    fn from(lock: &Lock) -> Self {
        Self { ok: true, key: lock.key().into(), token: lock.token(), lease: lease_hex(lock.lease().id()) }
    }
}

impl LeaseOptions {
    /// Grants a lease, and waits for `contend` to succeed with it. A signal ends the wait and leaves the queue.
    pub async fn wait_for_turn<T>(
        &self,
        store: &Store,
        signals: &mut Signals,
        name: &str,
        contend: impl AsyncFnOnce(Lease) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        let (receipts, mut granted) = (self.receipt.create()?, None);
        let turn = async {
            // An unset shell variable would otherwise queue behind every key that begins with a slash.
            if name.is_empty() {
                return Err(StoreError::EmptyKey.into());
            }
            let lease = Lease::grant(store, self.ttl).await?;
            granted = Some(lease.id());
            let turn = contend(lease).await?;
            if let Some(file) = &receipts {
                let holder = file.record(store).range(first_in_queue(name)).await?.entries.pop();
                if holder.map(|entry| entry.lease) != granted {
                    return Err(Error::Lost(Loss::Ended));
                }
            }
            Ok(turn)
        };
        let failure = tokio::select! {
            biased;
            _ = signals.next() => Failure::new(ExitCode::Interrupted, "Interrupted", "interrupted while waiting in the queue"),
            turn = turn => match turn {
                Ok(turn) => match receipts.map_or(Ok(()), ReceiptFile::commit) {
                    Ok(()) => return Ok(turn),
                    Err(failure) => failure,
                },
                Err(error) => failure(store, error),
            },
        };
        if let Some(id) = granted {
            give_up(signals, async { store.execute(&Command::Revoke { id }).await.map(drop) }).await;
        }
        Err(failure)
    }
}

/// The read whose receipt proves who holds a lock or leads an election.
fn first_in_queue(name: &str) -> Range {
    let sort = Some(Sort { field: SortField::CreateRevision, descending: false });
    Range { limit: 1, sort, ..Range::new(KeyRange::prefix(format!("{name}/"))) }
}

/// Holds a lock until a signal arrives. `subject` names it in the failure if it is lost.
pub async fn hold(lock: &Lock, signals: &mut Signals, subject: &str) -> Result<ExitCode, Failure> {
    tokio::select! {
        biased;
        loss = lock.lost() => Err(lost(subject, loss)),
        signal = signals.next() => Ok(exit_code(signal)),
    }
}

/// Waits for the revocation of a lease, or for another signal. A failure is only a warning, because the lease expires anyway.
pub async fn give_up(signals: &mut Signals, revocation: impl Future<Output = Result<(), Error>>) {
    let interrupted = async {
        sleep(MIN_REVOCATION_WAIT).await;
        signals.next().await
    };
    let cause = tokio::select! {
        revoked = revocation => match revoked {
            Ok(()) | Err(Error::Store(StoreError::LeaseNotFound)) => return,
            Err(error) => error.to_string(),
        },
        _ = interrupted => "interrupted".to_owned(),
    };
    print_warning(&format!("the lease may not be revoked, so others may have to wait until it expires: {cause}"));
}
