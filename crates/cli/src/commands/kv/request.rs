//! Sends one command as a request, or retries an earlier request.

use super::connection;
use super::errors::unexpected;
use super::receipt_file::{ReceiptFile, ReceiptOption, receipt_failure};
use pbft_client::command::client_home::{ClientOptions, Cluster, timestamp_if_possibly_sent};
use pbft_client::{Accepted, ClientError, ReceiptError};
use pbft_kv::store_access::{require_data_access, require_no_operator};
use pbft_kv::{Retries, Store};
use pbft_message::{Blob, RequestRefusal, Timestamp};
use pbft_os::command::failure::Failure;
use pbft_services::kv::{Action, ActionResult, Command, Encoding, Refusal, Response, ResponseBody, Setback, StoreError, is_store};
use serde::Serialize;

/// Options shared by the key-value commands and `pbft call`.
#[derive(Clone, Debug, clap::Args)]
pub struct RequestOptions {
    #[command(flatten)]
    pub client: ClientOptions,
    /// Retry the request with this timestamp; it takes effect at most once. Pass the same arguments as before.
    #[arg(long, value_name = "T")]
    pub timestamp: Option<u64>,
    #[command(flatten)]
    pub(super) receipt: ReceiptOption,
    /// Whether a request leaves sealed values as they are stored.
    #[arg(skip)]
    pub(super) as_stored: bool,
}

/// The sequence number at which a request was ordered, and the request's timestamp.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Position {
    pub(super) sequence: u64,
    pub(super) timestamp: u64,
}

/// The outcome of an action or a transaction.
pub(super) struct Executed {
    /// The store's revision afterwards.
    pub revision: u64,
    /// As in [`ResponseBody::Actions`].
    pub results: Vec<ActionResult>,
    pub position: Position,
}

impl RequestOptions {
    /// Connects and runs `work`, which adds its receipts to the file if there is one.
    pub fn run<T>(&self, work: impl AsyncFnOnce(&Cluster, Option<&ReceiptFile>) -> Result<T, Failure>) -> Result<T, Failure> {
        self.receipt.collect(|receipts| self.client.run(|cluster| async move { work(&cluster, receipts).await }))
    }

    /// Connects, sends an action or a transaction, and waits for its results.
    pub(super) fn execute(&self, command: &Command, encoding: Encoding) -> Result<Executed, Failure> {
        self.run(async |cluster, receipts| self.request(cluster, receipts, command, encoding).await)
    }

    /// Seals and sends an action or a transaction, and opens its results.
    pub(super) async fn request(
        &self,
        cluster: &Cluster,
        receipts: Option<&ReceiptFile>,
        command: &Command,
        encoding: Encoding,
    ) -> Result<Executed, Failure> {
        require_data_access(&cluster.client)?;
        // A program would take the bytes of an operation for a call.
        let encoding = if cluster.genesis.service.program { Encoding::Command } else { encoding };
        let store = Store::new(cluster.client.clone());
        let store = if self.as_stored { store.as_stored() } else { store };
        let sealed = store.seal(command).await.map_err(|error| connection::failure(&store, error))?;
        let is_deletion = matches!(command, Command::Action(Action::Delete { .. }));
        let is_listing = matches!(command, Command::Action(Action::Range(range)) if range.limit > 0);
        let mut retries = Retries::within(cluster.timeout);
        loop {
            let sent = Self::send(cluster, receipts, encoding.encode(&sealed), self.timestamp, is_listing).await;
            let (result, position) = sent.map_err(|failure| explain_reuse(failure, *sealed != *command))?;
            match encoding.decode(&result) {
                Ok(mut response) => {
                    store.open_response(command, &mut response).await.map_err(|error| connection::failure(&store, error))?;
                    let Response { revision, body: ResponseBody::Actions(results) } = response else { return Err(unexpected()) };
                    return Ok(Executed { revision, results, position });
                }
                Err(StoreError::Busy) if self.timestamp.is_none() && retries.wait_after(Setback::Busy).await => {}
                Err(error) if is_deletion && error.refusal() == Some(Refusal::Work) => {
                    let mut failure = connection::refusal(&error);
                    failure.message.push_str(". --in-parts deletes a range of any size");
                    return Err(failure);
                }
                Err(error) => return Err(connection::refusal(&error)),
            }
        }
    }

    /// Sends an encoded operation as a new request, or retries the request with `timestamp`.
    pub async fn send(
        cluster: &Cluster,
        receipts: Option<&ReceiptFile>,
        operation: Vec<u8>,
        timestamp: Option<u64>,
        is_read: bool,
    ) -> Result<(Blob, Position), Failure> {
        let submitted = submit(cluster, receipts, operation, timestamp.map(Timestamp)).await;
        require_no_operator(&cluster.client)?;
        let accepted = submitted.map_err(|error| {
            let mut failure = receipt_failure(&cluster.client, &error);
            let sent = match &error {
                ReceiptError::Request(error) => timestamp_if_possibly_sent(error),
                ReceiptError::Unsigned { timestamp, .. } => Some(*timestamp),
                _ => None,
            };
            // A range may take several requests, and can simply be repeated.
            if let Some(timestamp) = sent.filter(|_| !is_read) {
                failure.message.push_str(&format!("; to retry safely, repeat the command with `--timestamp {timestamp}`"));
            }
            if timestamp.is_some() && may_hide_earlier_attempt(&error) {
                let check =
                    if is_store(&cluster.genesis) { "read the key before you write it" } else { "check that before you call" };
                failure.message.push_str(&format!("; an earlier attempt may have taken effect, so {check} again"));
            }
            failure
        })?;
        let position = Position { sequence: accepted.sequence.0, timestamp: accepted.timestamp.0 };
        Ok((accepted.results.into_iter().next().ok_or_else(unexpected)?, position))
    }
}

/// Each sealing gives other bytes, so the retry of a sealed write that has run looks like another request.
fn explain_reuse(mut failure: Failure, is_sealed: bool) -> Failure {
    if is_sealed && failure.code == RequestRefusal::TimestampReused.name() {
        failure.message.push_str(
            "; a sealed value has other bytes in each attempt, so that request may be your earlier attempt: see `pbft request status`",
        );
    }
    failure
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
