//! The key-value commands and their shared code. Each request contains one operation.

mod cas;
mod delete;
mod get;
mod put;
mod range;
mod text;
mod txn;

pub use cas::Cas;
pub use delete::Delete;
pub use get::Get;
pub use put::Put;
pub use range::Range;
pub use text::result_json;
pub use txn::Txn;

use crate::client_home::{ClientOptions, Cluster, timestamp_if_possibly_sent};
use crate::failure::Failure;
use crate::files::{input_name, read_input};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_files::{Limit, ReadError, decode_text};
use pbft_message::Timestamp;
use pbft_node::ExitCode;
use pbft_services::kv::{KvError, KvResult, Operation, Step};
use serde::Serialize;
use std::path::Path;

/// The largest value that any genesis allows.
const VALUE_LIMIT: Limit = Limit { name: "a value", bytes: 8 << 20 };
/// Allows for the largest request, with its data in base64 and its text in UTF-16.
const TEXT_LIMIT: Limit = Limit { name: "a request as text", bytes: 32 << 20 };

/// Options shared by the key-value commands.
#[derive(Clone, Debug, clap::Args)]
pub struct RequestOptions {
    #[command(flatten)]
    client: ClientOptions,
    /// Retry the request with this timestamp; it takes effect at most once. Pass the same arguments as before.
    #[arg(long, value_name = "T")]
    timestamp: Option<u64>,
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
    let no = match KvResult::decode(result).ok()? {
        KvResult::Error(error) => return Some((error_name(&error), error.to_string())),
        KvResult::CompareAndSwap { swapped: false, .. } => MISMATCH,
        KvResult::Transaction { succeeded: false, .. } => COMPARE_FAILED,
        _ => return None,
    };
    Some((no.code, no.message.to_owned()))
}

impl RequestOptions {
    /// Submits an operation and waits for its result.
    fn execute(&self, operation: &Operation) -> Result<(KvResult, Position), Failure> {
        self.client.run(|cluster| async move { Self::request(&cluster, operation, self.timestamp).await })
    }

    /// Sends an operation as a new request, or retries the request with `timestamp`.
    async fn request(cluster: &Cluster, operation: &Operation, timestamp: Option<u64>) -> Result<(KvResult, Position), Failure> {
        let operations = vec![operation.encode()];
        let service = &cluster.genesis.service.name;
        if service != "kv" {
            let message = format!("this cluster replicates the service {service:?}, not the key-value store (kv)");
            return Err(Failure::new(ExitCode::Configuration, "WrongService", message));
        }
        let accepted = match timestamp {
            Some(timestamp) => cluster.client.retry(Timestamp(timestamp), operations).await,
            None => cluster.client.request(operations).await,
        };
        let accepted = accepted.map_err(|error| {
            let mut failure = cluster.failure(&error);
            // A range may take several requests, and can simply be repeated.
            if let Some(timestamp) =
                timestamp_if_possibly_sent(&error).filter(|_| !matches!(operation, Operation::Step(Step::Range { .. })))
            {
                failure.message.push_str(&format!("; to retry safely, repeat the command with `--timestamp {timestamp}`"));
            }
            failure
        })?;
        let position = Position { sequence: accepted.sequence.0, timestamp: accepted.timestamp.0 };
        let result = accepted.results.first().ok_or_else(unexpected)?;
        match KvResult::decode(result).map_err(|_| unexpected())? {
            KvResult::Error(error) => Err(Failure::new(ExitCode::Refused, error_name(&error), error)),
            result => Ok((result, position)),
        }
    }
}

/// The stable error code used in JSON output.
const fn error_name(error: &KvError) -> &'static str {
    match error {
        KvError::Malformed => "Malformed",
        KvError::EmptyKey => "EmptyKey",
        KvError::DuplicateKey => "DuplicateKey",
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
