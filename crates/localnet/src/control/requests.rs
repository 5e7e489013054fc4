//! The requests that the page sends: single puts, gets and calls, and a steady load.

use super::action::{Outcome, RequestAction};
use crate::live_view::lock;
use crate::live_view::server::ControlError;
use crate::trace::{Collector, describe_operation};
use pbft_client::{Accepted, Client, ClientError};
use pbft_message::{Blob, call};
use pbft_services::kv::{ActionResult, Command, KeyRange, Put, Range, Response, ResponseBody, is_store};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The load keeps this many requests in flight, with a pause after each. It overwrites the same keys again and again.
const LOAD_WRITERS: usize = 8;
const LOAD_PAUSE: Duration = Duration::from_millis(5);
/// Maximum number of latencies kept for one sample.
const MAX_LATENCIES: usize = 4096;

pub struct Requests {
    client: Client,
    load_client: Client,
    collector: Arc<Collector>,
    load: Mutex<JoinSet<()>>,
    /// The operation that the load repeats, unless the service is the store.
    load_operation: Mutex<String>,
    latencies: Arc<Latencies>,
}

#[derive(Default)]
struct Latencies(Mutex<Vec<Duration>>);

impl Latencies {
    fn add(&self, latency: Duration) {
        let mut latencies = lock(&self.0);
        if latencies.len() < MAX_LATENCIES {
            latencies.push(latency);
        }
    }
}

impl Requests {
    pub fn new(client: Client, load_client: Client, collector: Arc<Collector>) -> Self {
        Self { client, load_client, collector, load: Mutex::default(), load_operation: Mutex::default(), latencies: Arc::default() }
    }

    pub async fn perform(&self, action: RequestAction) -> Result<Outcome, ControlError> {
        match action {
            RequestAction::Put { key, value } => self.send(&Put::new(key, value).into()).await,
            RequestAction::Get { key } => self.send(&Range::new(KeyRange::key(key)).into()).await,
            RequestAction::Call { operation } => self.call(operation.into_bytes()).await,
            RequestAction::Read { operation } => self.read(operation.into_bytes()).await,
            RequestAction::Load { on, operation } => {
                *lock(&self.load_operation) = operation;
                self.set_load(on);
                Ok(Outcome::text(if on { "The load is running." } else { "The load has stopped." }.to_owned()))
            }
        }
    }

    async fn send(&self, command: &Command) -> Result<Outcome, ControlError> {
        if !self.has_store() {
            return Err(ControlError::Invalid("this cluster's service is not the key-value store: send a call".to_owned()));
        }
        let (accepted, latency) = self.order(command.encode()).await?;
        let (text, value) = match only_result(&accepted.results)? {
            ActionResult::Put { revision, .. } => (format!("Stored at revision {revision}"), None),
            ActionResult::Range(read) => match read.entries.first() {
                Some(entry) => ("Found".to_owned(), Some(String::from_utf8_lossy(&entry.value).into_owned())),
                None => ("No such key".to_owned(), None),
            },
            _ => return Err(unexpected()),
        };
        Ok(ordered_outcome(&text, value, &accepted, latency))
    }

    async fn call(&self, operation: Vec<u8>) -> Result<Outcome, ControlError> {
        let (accepted, latency) = self.order(operation).await?;
        let (text, value) = call_result(accepted.results.first().ok_or_else(unexpected)?);
        Ok(ordered_outcome(&text, value, &accepted, latency))
    }

    /// Orders the read as `get` does, so that the diagram shows it.
    async fn read(&self, operation: Vec<u8>) -> Result<Outcome, ControlError> {
        if !self.client.chain().head().genesis().service.program {
            return Err(ControlError::Invalid("this cluster's service is not a program".to_owned()));
        }
        self.call(call::read_only(&operation)).await
    }

    async fn order(&self, operation: Vec<u8>) -> Result<(Accepted, Duration), ControlError> {
        let began = Instant::now();
        self.collector.submitted(self.client.id(), describe_operation(&operation));
        let accepted = self.client.request_with_timeout(vec![operation], TIMEOUT).await.map_err(|error| self.explain(&error))?;
        let latency = began.elapsed();
        self.latencies.add(latency);
        Ok((accepted, latency))
    }

    fn has_store(&self) -> bool {
        is_store(self.client.chain().head().genesis())
    }

    fn explain(&self, error: &ClientError) -> ControlError {
        let members = self.client.chain().head().amended().clone();
        ControlError::Failed(match error {
            ClientError::OutcomeUnknown { .. } | ClientError::NoQuorum { .. } | ClientError::NotSent => format!(
                "No answer within {} s. A request needs {} of the {} replicas to vote for it. It may still take effect once they do: \
                 restart replicas or heal links.",
                TIMEOUT.as_secs(),
                members.quorum(),
                members.replica_count()
            ),
            _ => error.to_string(),
        })
    }

    pub fn set_load(&self, on: bool) {
        let mut load = lock(&self.load);
        if on != load.is_empty() {
            return;
        }
        *load = JoinSet::new(); // aborts the writers
        self.collector.set_load(on);
        let operation = (!self.has_store()).then(|| lock(&self.load_operation).clone().into_bytes());
        for writer in (0..LOAD_WRITERS).filter(|_| on) {
            load.spawn(write(self.load_client.clone(), writer, operation.clone(), self.latencies.clone()));
        }
    }

    pub fn has_load(&self) -> bool {
        !lock(&self.load).is_empty()
    }

    pub fn take_latencies(&self) -> Vec<Duration> {
        std::mem::take(&mut lock(&self.latencies.0))
    }
}

fn ordered_outcome(text: &str, value: Option<String>, accepted: &Accepted, latency: Duration) -> Outcome {
    let (sequence, latency_ms) = (accepted.sequence, latency.as_micros() as f64 / 1e3);
    Outcome { text: format!("{text} (sequence number {sequence})."), sequence: Some(sequence), value, latency_ms: Some(latency_ms) }
}

/// The text and the value that the page shows for a call.
fn call_result(result: &[u8]) -> (String, Option<String>) {
    match call::refusal_text(result) {
        Some(reason) => (format!("The service refused it: {reason}"), None),
        None => ("Done".to_owned(), Some(String::from_utf8_lossy(result).into_owned())),
    }
}

fn only_result(results: &[Blob]) -> Result<ActionResult, ControlError> {
    let response = Response::decode(results.first().ok_or_else(unexpected)?);
    match response.map_err(|error| ControlError::Invalid(error.to_string()))?.body {
        ResponseBody::Actions(mut results) => results.pop().ok_or_else(unexpected),
        _ => Err(unexpected()),
    }
}

fn unexpected() -> ControlError {
    ControlError::Failed("the store's result does not match the command".to_owned())
}

/// Repeats `operation`, or else writes to the store.
async fn write(client: Client, writer: usize, operation: Option<Vec<u8>>, latencies: Arc<Latencies>) {
    for count in 0..u64::MAX {
        let put = || Command::from(Put::new(format!("load/{writer}"), count.to_string())).encode();
        let began = Instant::now();
        if client.request_with_timeout(vec![operation.clone().unwrap_or_else(put)], TIMEOUT).await.is_ok() {
            latencies.add(began.elapsed());
        }
        sleep(LOAD_PAUSE).await;
    }
}
