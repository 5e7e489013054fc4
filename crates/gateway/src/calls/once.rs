//! Runs a call at most once for a service whose replicas keep no idempotency keys.
//!
//! Replicas execute a client's timestamp at most once (R8). So a key is bound to a timestamp on disk before anything is sent, and
//! every attempt with that key sends the same request. The timestamp is reserved, so it cannot become too old while the disk syncs.

use super::key::IdempotencyKey;
use super::key_log::{Binding, KeyLog, KeyLogError, Progress};
use super::request::AnswerBody;
use super::status::{call_status, internal, key_reused, receipt_status, result_gone};
use crate::errors::gateway_error;
use crate::limits::{MAX_REMEMBERED_ANSWER_BYTES, MIN_IDEMPOTENCY_KEY_LIFETIME};
use crate::mutex::lock;
use pbft_client::{Answer, Client, ClientError, Receipt};
use pbft_crypto::Digest;
use pbft_message::{Blob, RequestRefusal, codec};
use std::collections::HashSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tonic::{Code, Status};

/// The keys in the gateway's files, and the attempts that are in progress.
pub struct KeysOnDisk {
    client: Client,
    /// Opened by the first call that needs it, so that a gateway with a read-only home can serve the others.
    log: Mutex<Option<KeyLog>>,
    /// Whether the files exist, or may.
    has_files: AtomicBool,
    /// The keys in one generation of the log.
    log_capacity: usize,
    /// The keys for which an attempt is in progress.
    claimed: watch::Sender<HashSet<Digest>>,
    /// Bounds the attempts, which outlive their callers. More than the client's window could not be sent anyway.
    attempts: Arc<Semaphore>,
}

/// The exclusive right to make an attempt for a key.
pub struct Claim {
    keys: Arc<KeysOnDisk>,
    key: Digest,
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.keys.claimed.send_modify(|claimed| _ = claimed.remove(&self.key));
    }
}

impl KeysOnDisk {
    pub fn new(client: Client, log_capacity: usize) -> Arc<Self> {
        let window = client.chain().head().amended().parameters.requests_in_flight;
        let attempts = Arc::new(Semaphore::new(window));
        let has_files = client.state_directory().is_some_and(KeyLog::may_exist).into();
        Arc::new(Self { client, log: Mutex::default(), has_files, log_capacity, claimed: watch::Sender::default(), attempts })
    }

    /// Waits until no other attempt has the key.
    pub async fn claim(self: &Arc<Self>, key: IdempotencyKey) -> Claim {
        // Attempts that share any of a key's ids share this one.
        let [key, _] = key.ids_by_common_name;
        let mut changes = self.claimed.subscribe();
        while !self.claimed.send_if_modified(|claimed| claimed.insert(key)) {
            let _ = changes.changed().await;
        }
        Claim { keys: self.clone(), key }
    }

    /// Whether the files have a key.
    pub async fn has(self: &Arc<Self>, key: IdempotencyKey) -> Result<bool, Status> {
        if !self.has_files.load(Ordering::Relaxed) {
            return Ok(false);
        }
        self.with_log(move |log| Ok(look_up(log, key).1.is_some())).await
    }

    /// Returns the body of the response.
    pub async fn run_once(
        self: &Arc<Self>,
        claim: Claim,
        key: IdempotencyKey,
        operation: Vec<u8>,
        wants_receipt: bool,
    ) -> Result<Vec<u8>, Status> {
        let (key, known) = self.with_log(move |log| Ok(look_up(log, key))).await?;
        // Another cluster or client would not recognise the request, so for those the key counts as used for another call.
        let sender = codec::encode(&(self.client.chain().cluster_id(), self.client.id()));
        let mut call = Digest::of("pbft idempotent call", &[&sender, &operation]);
        if let Some(origin) = key.origin {
            call = Digest::of("pbft idempotent call with a certificate", &[call.as_bytes(), origin.as_bytes()]);
        }
        match &known {
            Some(binding) if binding.call != call => return Err(key_reused(key.origin.is_some())),
            Some(Binding { progress: Progress::Answered(body), .. }) if !wants_receipt => return Ok(body.clone()),
            _ => {}
        }
        // During an outage, no key is bound and no attempt is left waiting.
        self.client.wait_for_quorum(self.client.timeout()).await.map_err(|error| call_status(&error))?;
        let permit = self.attempts.clone().acquire_owned().await.map_err(internal)?;
        let sent = Sent { key: key.id, operation, wants_receipt };
        // The attempt outlives a caller that gives up, so that a retry finds the answer after the replicas have forgotten it.
        let attempt = tokio::spawn(async move {
            let _permit = permit;
            let answer = match known {
                Some(binding) => claim.keys.send(binding, sent).await,
                None => claim.keys.bind_and_send(call, sent).await,
            };
            drop(claim);
            answer
        });
        attempt.await.map_err(internal)?
    }

    async fn bind_and_send(self: &Arc<Self>, call: Digest, sent: Sent) -> Result<Vec<u8>, Status> {
        let key = sent.key;
        let reservation = self.client.reserve_timestamp().await.map_err(|error| call_status(&error))?;
        let binding = Binding { call, timestamp: reservation.timestamp(), progress: Progress::Bound };
        let record = binding.clone();
        let file = self.with_log(move |log| log.put(key, record)).await?;
        // The log is not locked meanwhile, so that concurrent calls share the disk's time.
        if let Err(error) = spawn_blocking(move || file.sync_data()).await.map_err(internal)? {
            return self.with_log(|_| Err(error.into())).await;
        }
        let answer = self.send(binding, sent).await;
        drop(reservation);
        answer
    }

    async fn send(self: &Arc<Self>, binding: Binding, Sent { key, operation, wants_receipt }: Sent) -> Result<Vec<u8>, Status> {
        let patient = self.client.with_timeout(MIN_IDEMPOTENCY_KEY_LIFETIME);
        let timestamp = binding.timestamp;
        let body = match patient.call_at(timestamp, &operation).await {
            Ok(answer) => AnswerBody::of(&answer).encode(),
            Err(ClientError::Refused(RequestRefusal::TooOld)) if binding.progress != Progress::Bound => return Err(result_gone()),
            Err(error) => return Err(call_status(&error)),
        };
        let progress =
            if body.len() <= MAX_REMEMBERED_ANSWER_BYTES { Progress::Answered(body.clone()) } else { Progress::Executed };
        if progress != binding.progress {
            // If this record is lost, a retry asks the replicas. It therefore needs no sync, and may fail.
            let _ = self.with_log(move |log| log.put(key, Binding { progress, ..binding })).await;
        }
        if !wants_receipt {
            return Ok(body);
        }
        let receipt = self.client.retry_with_receipt(timestamp, vec![operation]).await.map_err(|error| receipt_status(&error))?;
        Ok(AnswerBody::of(&answer_in(&receipt)).with_receipt(Some(&receipt)).encode())
    }

    async fn with_log<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut KeyLog) -> Result<T, KeyLogError> + Send + 'static,
    ) -> Result<T, Status> {
        self.has_files.store(true, Ordering::Relaxed);
        let keys = self.clone();
        let blocking = move || {
            let mut slot = lock(&keys.log);
            let mut log = slot.take().map_or_else(|| keys.open_log(), Ok)?;
            let result = work(&mut log);
            if !matches!(result, Err(KeyLogError::Io(_))) {
                *slot = Some(log);
            }
            result
        };
        spawn_blocking(blocking).await.map_err(internal)?.map_err(|error| {
            let directory = self.client.state_directory().map(|directory| directory.display().to_string());
            tracing::warn!(event = "idempotency_keys_failed", directory, "cannot keep idempotency keys: {error}");
            gateway_error(Code::Unavailable, format!("this attempt was not sent, because the gateway cannot keep its key: {error}"))
        })
    }

    fn open_log(&self) -> Result<KeyLog, KeyLogError> {
        let directory = self.client.state_directory().ok_or_else(|| io::Error::other("the gateway's client has no home"))?;
        KeyLog::open(directory, self.log_capacity)
    }
}

/// A call on its way to the cluster.
struct Sent {
    key: Digest,
    operation: Vec<u8>,
    wants_receipt: bool,
}

/// A key as the log knows it, and its binding. Release 0.1.5 recorded keys by the common name, and without their origin.
fn look_up(log: &KeyLog, key: IdempotencyKey) -> (IdempotencyKey, Option<Binding>) {
    let released = key.ids_by_common_name.map(|id| IdempotencyKey { id, origin: None, ..key });
    let known = [key].into_iter().chain(released).find_map(|key| Some((key, Some(log.get(&key.id)?.clone()))));
    known.unwrap_or((key, None))
}

/// The answer that the receipt of one call proves.
pub fn answer_in(receipt: &Receipt) -> Answer {
    Blob::from(receipt.results.each().next().unwrap_or_default()).into()
}
