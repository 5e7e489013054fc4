//! The key-value commands and their shared code. Each request contains one operation.
//!
//! A form that store version 1 can serve is sent as an [`Operation`], so it works on every cluster. All others are a [`Command`].

mod cas;
mod child;
mod compact;
mod connection;
mod contender;
mod delete;
mod elect;
mod get;
mod keys;
mod lease;
mod list;
mod lock;
mod put;
mod range;
mod response;
mod stream;
mod text;
mod txn;
mod watch;

pub use cas::Cas;
pub use compact::Compact;
pub use connection::failure as store_failure;
pub use delete::Delete;
pub use elect::Elect;
pub use get::Get;
pub use lease::LeaseCommand;
pub use lock::Lock;
pub use put::Put;
pub use range::Range;
pub use text::{command_result_json, lease_hex, result_json};
pub use txn::Txn;
pub use watch::Watch;

use crate::client_home::{ClientOptions, Cluster, timestamp_if_possibly_sent};
use crate::commands::receipt::{ReceiptFile, ReceiptOption, receipt_failure};
use crate::failure::Failure;
use crate::files::{input_name, read_input};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_client::{Accepted, ClientError, ReceiptError};
use pbft_files::{Limit, ReadError, decode_text};
use pbft_message::{Blob, Genesis, RequestRefusal, Timestamp};
use pbft_node::ExitCode;
use pbft_services::kv::{Action, ActionResult, Command, KvError, KvResult, Operation, Response, ResponseBody, Step, StoreError};
use serde::Serialize;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The largest value that any genesis allows.
const VALUE_LIMIT: Limit = Limit { name: "a value", bytes: 8 << 20 };
/// Allows for the largest request, with its data in base64 and its text in UTF-16.
const TEXT_LIMIT: Limit = Limit { name: "a request as text", bytes: 32 << 20 };
/// The pause before an action that the store refused as busy is sent again.
pub const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// Options shared by the key-value commands.
#[derive(Clone, Debug, clap::Args)]
pub struct RequestOptions {
    #[command(flatten)]
    client: ClientOptions,
    /// Retry the request with this timestamp; it takes effect at most once. Pass the same arguments as before.
    #[arg(long, value_name = "T")]
    timestamp: Option<u64>,
    #[command(flatten)]
    receipt: ReceiptOption,
}

/// The sequence number at which a request was ordered, and the request's timestamp.
#[derive(Clone, Copy, Debug, Serialize)]
struct Position {
    sequence: u64,
    timestamp: u64,
}

/// The `error` object in the JSON output of an operation that was executed but did not succeed.
#[derive(Clone, Copy, Debug, Serialize)]
struct ErrorBody {
    code: &'static str,
    message: &'static str,
}

const MISMATCH: ErrorBody = ErrorBody { code: "Mismatch", message: "the key is not as expected: nothing was changed" };
const COMPARE_FAILED: ErrorBody =
    ErrorBody { code: "CompareFailed", message: "a comparison failed, so the `failure` operations were run" };

/// The error code and message, if the encoded result is an error or a failed comparison.
pub fn failure_reason(result: &[u8]) -> Option<(&'static str, String)> {
    let no = match KvResult::decode(result) {
        Ok(KvResult::Error(error)) => return Some((error_name(&error), error.to_string())),
        Ok(KvResult::CompareAndSwap { swapped: false, .. }) => MISMATCH,
        Ok(KvResult::Transaction { succeeded: false, .. }) => COMPARE_FAILED,
        Ok(_) => return None,
        Err(_) => match response::decode(result)? {
            Ok(response) => response::is_failed_transaction(&response).then_some(COMPARE_FAILED)?,
            Err(error) => return Some((error.name(), error.to_string())),
        },
    };
    Some((no.code, no.message.to_owned()))
}

impl RequestOptions {
    /// Submits an operation and waits for its result.
    fn execute(&self, operation: &Operation) -> Result<(KvResult, Position), Failure> {
        self.run(async |cluster, receipts| Self::request(cluster, receipts, operation, self.timestamp).await)
    }

    /// Connects and runs `work`, which adds its receipts to the file if there is one.
    fn run<T>(&self, work: impl AsyncFnOnce(&Cluster, Option<&ReceiptFile>) -> Result<T, Failure>) -> Result<T, Failure> {
        self.receipt.collect(|receipts| self.client.run(|cluster| async move { work(&cluster, receipts).await }))
    }

    /// Submits an action of store version 2 and waits for its result.
    fn execute_action(&self, action: Action) -> Result<(ActionResult, Position), Failure> {
        let command = Command::Action(action);
        self.run(async |cluster, receipts| {
            let began = Instant::now();
            loop {
                let (result, position) = Self::send(cluster, receipts, command.encode(), self.timestamp, command.is_read()).await?;
                match Response::decode(&result).map(|response| response.body) {
                    Ok(ResponseBody::Actions(mut results)) => return Ok((results.pop().ok_or_else(unexpected)?, position)),
                    Ok(_) => return Err(unexpected()),
                    Err(StoreError::Busy) if self.timestamp.is_none() && began.elapsed() < cluster.timeout => {
                        sleep(BUSY_PAUSE).await
                    }
                    Err(error) => return Err(connection::refusal(&error)),
                }
            }
        })
    }

    /// Sends an operation, and decodes its result.
    async fn request(
        cluster: &Cluster,
        receipts: Option<&ReceiptFile>,
        operation: &Operation,
        timestamp: Option<u64>,
    ) -> Result<(KvResult, Position), Failure> {
        let is_range = matches!(operation, Operation::Step(Step::Range { .. }));
        let began = Instant::now();
        loop {
            let (result, position) = Self::send(cluster, receipts, operation.encode(), timestamp, is_range).await?;
            match KvResult::decode(&result).map_err(|_| unexpected())? {
                KvResult::Error(error) if error.is_busy() && timestamp.is_none() && began.elapsed() < cluster.timeout => {
                    sleep(BUSY_PAUSE).await
                }
                KvResult::Error(error) => return Err(Failure::new(ExitCode::Refused, error_name(&error), error)),
                result => return Ok((result, position)),
            }
        }
    }

    /// Sends an encoded operation as a new request, or retries the request with `timestamp`.
    async fn send(
        cluster: &Cluster,
        receipts: Option<&ReceiptFile>,
        operation: Vec<u8>,
        timestamp: Option<u64>,
        is_range: bool,
    ) -> Result<(Blob, Position), Failure> {
        check_service(&cluster.genesis)?;
        let accepted = submit(cluster, receipts, operation, timestamp.map(Timestamp)).await.map_err(|error| {
            let mut failure = receipt_failure(&cluster.client, &error);
            let sent = match &error {
                ReceiptError::Request(error) => timestamp_if_possibly_sent(error),
                ReceiptError::Unsigned { timestamp, .. } => Some(*timestamp),
                _ => None,
            };
            // A range may take several requests, and can simply be repeated.
            if let Some(timestamp) = sent.filter(|_| !is_range) {
                failure.message.push_str(&format!("; to retry safely, repeat the command with `--timestamp {timestamp}`"));
            }
            if timestamp.is_some() && may_hide_earlier_attempt(&error) {
                failure.message.push_str("; an earlier attempt may have taken effect, so read the key before you write it again");
            }
            failure
        })?;
        let position = Position { sequence: accepted.sequence.0, timestamp: accepted.timestamp.0 };
        Ok((accepted.results.into_iter().next().ok_or_else(unexpected)?, position))
    }
}

/// Whether replicas can give this refusal to the retry of a request that they have executed.
const fn may_hide_earlier_attempt(error: &ReceiptError) -> bool {
    use RequestRefusal::{TooLarge, TooOld, UnknownClient};
    matches!(error, ReceiptError::Request(ClientError::Refused(TooOld | UnknownClient | TooLarge { .. })))
}

async fn submit(
    Cluster { client, .. }: &Cluster,
    receipts: Option<&ReceiptFile>,
    operation: Vec<u8>,
    timestamp: Option<Timestamp>,
) -> Result<Accepted, ReceiptError> {
    let operations = vec![operation];
    let (file, receipt) = match (receipts, timestamp) {
        (None, None) => return Ok(client.request(operations).await?),
        (None, Some(timestamp)) => return Ok(client.retry(timestamp, operations).await?),
        (Some(file), None) => (file, client.request_with_receipt(operations).await?),
        (Some(file), Some(timestamp)) => (file, client.retry_with_receipt(timestamp, operations).await?),
    };
    file.add(&receipt);
    Ok(Accepted { timestamp: receipt.request.timestamp, sequence: receipt.sequence, results: receipt.results.parts() })
}

fn check_service(genesis: &Genesis) -> Result<(), Failure> {
    let service = &genesis.service.name;
    if service == "kv" {
        return Ok(());
    }
    let message = format!("this cluster replicates the service {service:?}, not the key-value store (kv)");
    Err(Failure::new(ExitCode::Configuration, "WrongService", message))
}

/// The stable error code used in JSON output.
fn error_name(error: &KvError) -> &'static str {
    match error {
        KvError::Malformed => "Malformed",
        KvError::EmptyKey => "EmptyKey",
        KvError::DuplicateKey => "DuplicateKey",
        KvError::TooLarge { .. } if error.is_busy() => "Busy",
        KvError::TooLarge { .. } => "TooLarge",
    }
}

/// The failure when the replicas agree on a result of the wrong type for the operation.
fn unexpected() -> Failure {
    Failure::new(
        ExitCode::Refused,
        "UnexpectedResult",
        "the cluster's result does not match the operation: compare `pbft version` with the replicas' version",
    )
}

fn usage(message: impl ToString) -> Failure {
    Failure::new(ExitCode::Usage, "Usage", message)
}

/// The bytes of an argument, decoded from base64 if requested. `name` is used in the error message.
fn bytes(name: &str, text: &str, is_base64: bool) -> Result<Vec<u8>, Failure> {
    if !is_base64 {
        return Ok(text.as_bytes().to_vec());
    }
    BASE64.decode(text).map_err(|error| usage(format!("{name} is not valid base64: {error}")))
}

/// The bytes of a value; `-` reads them from standard input.
fn value_bytes(text: &str, is_base64: bool) -> Result<Vec<u8>, Failure> {
    if text != "-" {
        return bytes("VALUE", text, is_base64);
    }
    let stdin = Path::new("-");
    if !is_base64 {
        return read_input(stdin, VALUE_LIMIT).map_err(|error| input_failure(stdin, &error));
    }
    // `base64` wraps its output.
    bytes("standard input", &read_text(stdin)?.split_whitespace().collect::<String>(), true)
}

/// Reads a text file, or standard input if `path` is `-`.
fn read_text(path: &Path) -> Result<String, Failure> {
    read_input(path, TEXT_LIMIT).and_then(|bytes| decode_text(&bytes)).map_err(|error| input_failure(path, &error))
}

fn input_failure(path: &Path, error: &ReadError) -> Failure {
    let message = format!("{}: {error}", input_name(path));
    match error {
        ReadError::Io(_) => Failure::io(message),
        ReadError::TooLarge(_) => Failure::new(ExitCode::Refused, "TooLarge", message),
        ReadError::Invalid(_) => usage(message),
    }
}
