//! Connects the key-value commands to a [`Store`], and converts its errors to failures.

use super::command_result_json;
use super::errors::unexpected;
use super::receipt_file::{ReceiptOption, receipt_failure};
use pbft_client::ReceiptError;
use pbft_client::command::client_home::{ClientOptions, client_failure, connect, load_client_home};
use pbft_kv::store_access::require_data_access;
use pbft_kv::{Error, Loss, SealError, Store};
use pbft_message::PolicyRefusal;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_warning;
use pbft_os::command::signals::may_be_ignored;
use pbft_os::{ExitCode, listen_for};
use pbft_services::kv::StoreError;
use rustix::process::Signal;
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;

/// Time allowed for closing the connections cleanly.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// The options of a short command.
#[derive(Clone, Debug, clap::Args)]
pub struct StoreOptions {
    #[command(flatten)]
    pub client: ClientOptions,
    #[command(flatten)]
    pub receipt: ReceiptOption,
}

/// Runs a short command. Ctrl-C cancels it.
pub fn with_store<T>(options: &StoreOptions, work: impl AsyncFnOnce(&Store) -> Result<T, Error>) -> Result<T, Failure> {
    options.receipt.collect(|receipts| {
        options.client.run(|cluster| async move {
            require_data_access(&cluster.client)?;
            let store = Store::new(cluster.client).keeping_sealed_proposals();
            let store = receipts.map_or_else(|| store.clone(), |file| file.record(&store));
            let result = work(&store).await;
            require_data_access(store.client())?;
            result.map_err(|error| failure(&store, error))
        })
    })
}

/// Runs a command that handles signals itself.
pub fn with_signals<T>(
    options: &ClientOptions,
    work: impl AsyncFnOnce(&Store, &mut Signals) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let home = load_client_home(&options.home)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::io)?;
    let result = runtime.block_on(async {
        let mut signals = Signals::new()?;
        let client = connect(&home, options.timeout)?;
        require_data_access(&client)?;
        let result = work(&Store::new(client.clone()), &mut signals).await;
        let result = require_data_access(&client).and(result);
        home.save_hand_offs(&client).unwrap_or_else(|error| print_warning(&error.to_string()));
        let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
        result
    });
    runtime.shutdown_background(); // do not wait for DNS lookups or a blocked write
    result
}

/// Runs a command that prints until a signal arrives or its reader goes away, and returns its exit code.
pub fn until_signal(options: &ClientOptions, work: impl AsyncFnOnce(&Store) -> Result<(), Error>) -> ExitCode {
    let ended = with_signals(options, async |store, signals| {
        tokio::select! {
            result = work(store) => result.map(|()| ExitCode::Yes).map_err(|error| failure(store, error)),
            signal = signals.next() => Ok(exit_code(signal)),
        }
    });
    ended.unwrap_or_else(|failure| options.format.fail(&failure))
}

/// The signals that ask a command to end: SIGINT, SIGTERM and, unless it is ignored, SIGHUP.
pub struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: Option<unix::Signal>,
}

impl Signals {
    fn new() -> Result<Self, Failure> {
        let on = |kind| listen_for(kind).map_err(Failure::io);
        let hangup = if may_be_ignored(SignalKind::hangup()) { None } else { Some(on(SignalKind::hangup())?) };
        Ok(Self { interrupt: on(SignalKind::interrupt())?, terminate: on(SignalKind::terminate())?, hangup })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Signal::HUP,
        }
    }
}

/// The exit code of a command that is meant to run until a signal.
pub fn exit_code(signal: Signal) -> ExitCode {
    if signal == Signal::INT { ExitCode::Interrupted } else { ExitCode::Yes }
}

/// Converts an error of `store` to a failure.
pub fn failure(store: &Store, error: Error) -> Failure {
    match error {
        Error::Store(error) => refusal(&error),
        Error::Client(error) => client_failure(store.client(), &error),
        Error::Lost(loss) => lost("the place in the queue", loss),
        Error::Receipt(error) => {
            let mut failure = receipt_failure(store.client(), &error);
            if let ReceiptError::Unsigned { results, .. } = &error {
                results.iter().for_each(|result| failure.message.push_str(&format!("; its result is {}", summary(result))));
            }
            failure
        }
        Error::Policy(refusal) => {
            let code = match &refusal {
                PolicyRefusal::Change(error) => error.name(),
                PolicyRefusal::Stale { .. } => "StaleProposal",
                PolicyRefusal::Busy => "Busy",
                _ => "InvalidChange",
            };
            Failure::new(ExitCode::Refused, code, format!("{refusal}. Nothing was changed"))
        }
        Error::TemporaryFile(_) => Failure::io(error.to_string()),
        Error::NoRoom(_) => Failure::new(ExitCode::Refused, "NoSpace", error),
        Error::Purge(pbft_kv::PurgeError::NotStable) => Failure::new(ExitCode::Unknown, "NotStable", error),
        Error::Purge(pbft_kv::PurgeError::Guarded) => Failure::new(ExitCode::Refused, "PermissionDenied", error),
        Error::Purge(_) => Failure::new(ExitCode::No, "NotPurged", error),
        Error::Seal(error) => seal_failure(&error),
        Error::ResultSealed { .. } => Failure::new(ExitCode::Unknown, "ResultSealed", error),
        _ => unexpected(),
    }
}

/// The failure for a value in a sealed range that cannot be written, read or compared.
pub fn seal_failure(error: &SealError) -> Failure {
    let exit = match error {
        SealError::NoSecret { .. }
        | SealError::File { .. }
        | SealError::UnusableSecret { .. }
        | SealError::RecordUnreadable { .. } => ExitCode::Configuration,
        SealError::NoRandomness(_) | SealError::RecordNotSaved { .. } => ExitCode::Io,
        _ => ExitCode::Refused,
    };
    Failure::new(exit, error.name(), error)
}

/// The start of a result, which holds a new lease's ID or a revision.
fn summary(result: &[u8]) -> String {
    command_result_json(result).to_string().chars().take(200).collect()
}

/// The failure for a command that the store refused.
pub fn refusal(error: &StoreError) -> Failure {
    Failure::new(ExitCode::Refused, error.name(), error)
}

/// The failure for a lock, a leadership or a place in a queue that can no longer be relied on.
pub fn lost(subject: &str, loss: Loss) -> Failure {
    let advice = if loss == Loss::Unconfirmed {
        "; run `pbft doctor`, check that the account may still write the key, or raise --ttl"
    } else {
        ""
    };
    Failure::new(ExitCode::Unknown, "LockLost", format!("{subject} was lost: {loss}{advice}"))
}
