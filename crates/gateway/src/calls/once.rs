//! Sends calls to the cluster, and runs those with an idempotency key at most once.
//!
//! Replicas execute a client's timestamp at most once (R8). So a key is bound to a timestamp on disk before anything is sent, and
//! every attempt with that key sends the same request. The timestamp is reserved, so it cannot become too old while the disk syncs.

use super::key::IdempotencyKey;
use super::key_log::{Binding, KeyLog, KeyLogError, Progress};
use super::request::{CallRequest, encode_answer};
use crate::errors::gateway_error;
use crate::identity::Identity;
use crate::limits::{MAX_REMEMBERED_ANSWER_BYTES, MIN_IDEMPOTENCY_KEY_LIFETIME};
use crate::mutex::lock;
use hyper::Request;
use pbft_client::{Answer, Client, ClientError};
use pbft_crypto::Digest;
use pbft_message::call::NOT_UTF8;
use pbft_message::{RequestRefusal, codec};
use pbft_services::kv::is_store;
use std::collections::HashSet;
use std::io;
use std::sync::{Arc, Mutex};
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::{Code, Status};

/// The reason for refusing a call, and its remedies.
pub const NOT_AUTHENTICATED: &str = "calls need an authenticated caller, because the gateway signs them with its client's key: use a \
                                     Unix socket that other users cannot write to (--listen-client-urls unix://PATH), or a client \
                                     certificate (--trusted-ca-file)";

/// The calls of all connections.
pub struct Calls {
    client: Client,
    /// Opened by the first call with a key, so that a gateway with a read-only home can serve the others.
    log: Mutex<Option<KeyLog>>,
    /// The keys in one generation of the log.
    log_capacity: usize,
    /// The keys for which an attempt is in progress.
    claimed: watch::Sender<HashSet<Digest>>,
    /// Bounds the attempts, which outlive their callers. More than the client's window could not be sent anyway.
    attempts: Arc<Semaphore>,
}

/// The exclusive right to make an attempt for a key.
struct Claim {
    calls: Arc<Calls>,
    key: Digest,
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.calls.claimed.send_modify(|claimed| _ = claimed.remove(&self.key));
    }
}

impl Calls {
    pub fn new(client: Client, log_capacity: usize) -> Arc<Self> {
        let window = client.chain().head().amended().parameters.requests_in_flight;
        let attempts = Arc::new(Semaphore::new(window));
        Arc::new(Self { client, log: Mutex::default(), log_capacity, claimed: watch::Sender::default(), attempts })
    }

    /// Whether callers need no authentication, as in a test network.
    pub fn takes_anonymous_calls(&self) -> bool {
        self.client.chain().head().genesis().test_network
    }

    /// Fails if the caller is not authenticated, and must be.
    pub fn check_caller(&self, caller: Option<&Identity>) -> Result<(), Status> {
        if caller.is_none() && !self.takes_anonymous_calls() {
            return Err(gateway_error(Code::Unauthenticated, NOT_AUTHENTICATED));
        }
        Ok(())
    }

    /// Checks a call's caller, URL and headers, and returns its idempotency key.
    pub fn admit<B>(&self, request: &Request<B>, caller: Option<&Identity>) -> Result<Option<IdempotencyKey>, Status> {
        // A call would pass by the store's logins and seals.
        if is_store(self.client.chain().head().genesis()) {
            let message =
                "this cluster's service is the key-value store, which takes no calls: use etcd's API, such as POST /v3/kv/put";
            return Err(gateway_error(Code::Unimplemented, message));
        }
        self.check_caller(caller)?;
        if request.uri().query().is_some_and(|query| !query.is_empty()) {
            let message = r#"a call takes no query string: put everything in the body, as in {"operation": "total", "read": true}"#;
            return Err(gateway_error(Code::InvalidArgument, message));
        }
        IdempotencyKey::of(request.headers(), caller)
    }

    /// Runs a call, and returns the body of its response.
    pub async fn answer(self: &Arc<Self>, body: Vec<u8>, key: Option<IdempotencyKey>) -> Result<Vec<u8>, Status> {
        let request = CallRequest::parse(&body)?;
        // The call may wait for long, and its memory is counted once.
        drop(body);
        let is_read = request.read;
        let operation = request.into_operation()?;
        // The replicas would take other bytes for a command of the store, which would pass by the gateway's logins.
        if self.client.chain().head().genesis().service.program && str::from_utf8(&operation).is_err() {
            return Ok(encode_answer(&Answer::Refused(NOT_UTF8.to_owned())));
        }
        let answer = match key {
            None if is_read => self.client.call_read(operation).await,
            None => self.client.call(operation).await,
            Some(key) => {
                let operation =
                    if is_read { self.client.as_read(&operation).await.map_err(|error| call_status(&error))? } else { operation };
                let late = "no answer in time, so the outcome is unknown; repeat the call with the same Idempotency-Key";
                let answered = timeout(self.client.timeout(), self.run_once(key, operation)).await;
                return answered.map_err(|_| gateway_error(Code::DeadlineExceeded, late))?;
            }
        };
        answer.map(|answer| encode_answer(&answer)).map_err(|error| call_status(&error))
    }

    async fn run_once(self: &Arc<Self>, key: IdempotencyKey, operation: Vec<u8>) -> Result<Vec<u8>, Status> {
        // Attempts with the same `id` have the same `id_by_common_name` too, so this claim covers both.
        let claim = self.claim(key.id_by_common_name).await;
        let (key, known) = self.with_log(move |log| Ok(look_up(log, key))).await?;
        // Another cluster or client would not recognise the request, so for those the key counts as used for another call.
        let sender = codec::encode(&(self.client.chain().cluster_id(), self.client.id()));
        let mut call = Digest::of("pbft idempotent call", &[&sender, &operation]);
        let mut conflict = "this Idempotency-Key was used for another call";
        if let Some(origin) = key.origin {
            call = Digest::of("pbft idempotent call with a certificate", &[call.as_bytes(), origin.as_bytes()]);
            conflict = "this Idempotency-Key was used for another call, or with another certificate that has the same names";
        }
        let key = key.id;
        match &known {
            Some(binding) if binding.call != call => {
                return Err(gateway_error(Code::InvalidArgument, conflict));
            }
            Some(Binding { progress: Progress::Answered(body), .. }) => return Ok(body.clone()),
            _ => {}
        }
        // During an outage, no key is bound and no attempt is left waiting.
        self.client.wait_for_quorum(self.client.timeout()).await.map_err(|error| call_status(&error))?;
        let permit = self.attempts.clone().acquire_owned().await.map_err(internal)?;
        // The attempt outlives a caller that gives up, so that a retry finds the answer after the replicas have forgotten it.
        let attempt = tokio::spawn(async move {
            let _permit = permit;
            let answer = match known {
                Some(binding) => claim.calls.send(key, binding, operation).await,
                None => claim.calls.bind_and_send(key, call, operation).await,
            };
            drop(claim);
            answer
        });
        attempt.await.map_err(internal)?
    }

    /// Waits until no other attempt has the key.
    async fn claim(self: &Arc<Self>, key: Digest) -> Claim {
        let mut changes = self.claimed.subscribe();
        while !self.claimed.send_if_modified(|claimed| claimed.insert(key)) {
            let _ = changes.changed().await;
        }
        Claim { calls: self.clone(), key }
    }

    async fn bind_and_send(self: &Arc<Self>, key: Digest, call: Digest, operation: Vec<u8>) -> Result<Vec<u8>, Status> {
        let reservation = self.client.reserve_timestamp().await.map_err(|error| call_status(&error))?;
        let binding = Binding { call, timestamp: reservation.timestamp(), progress: Progress::Bound };
        let record = binding.clone();
        let file = self.with_log(move |log| log.put(key, record)).await?;
        // The log is not locked meanwhile, so that concurrent calls share the disk's time.
        if let Err(error) = spawn_blocking(move || file.sync_data()).await.map_err(internal)? {
            return self.with_log(|_| Err(error.into())).await;
        }
        let answer = self.send(key, binding, operation).await;
        drop(reservation);
        answer
    }

    async fn send(self: &Arc<Self>, key: Digest, binding: Binding, operation: Vec<u8>) -> Result<Vec<u8>, Status> {
        let patient = self.client.with_timeout(MIN_IDEMPOTENCY_KEY_LIFETIME);
        let body = match patient.call_at(binding.timestamp, operation).await {
            Ok(answer) => encode_answer(&answer),
            Err(ClientError::Refused(RequestRefusal::TooOld)) if binding.progress == Progress::Executed => {
                return Err(result_gone());
            }
            Err(error) => return Err(call_status(&error)),
        };
        let progress =
            if body.len() <= MAX_REMEMBERED_ANSWER_BYTES { Progress::Answered(body.clone()) } else { Progress::Executed };
        if progress != binding.progress {
            // If this record is lost, a retry asks the replicas. It therefore needs no sync, and may fail.
            let _ = self.with_log(move |log| log.put(key, Binding { progress, ..binding })).await;
        }
        Ok(body)
    }

    async fn with_log<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut KeyLog) -> Result<T, KeyLogError> + Send + 'static,
    ) -> Result<T, Status> {
        let calls = self.clone();
        let blocking = move || {
            let mut slot = lock(&calls.log);
            let mut log = slot.take().map_or_else(|| calls.open_log(), Ok)?;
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

/// A key as the log knows it, and its binding. Release 0.1.5 recorded keys by the common name, and without their origin.
fn look_up(log: &KeyLog, key: IdempotencyKey) -> (IdempotencyKey, Option<Binding>) {
    match (log.get(&key.id), log.get(&key.id_by_common_name)) {
        (None, Some(binding)) => (IdempotencyKey { id: key.id_by_common_name, origin: None, ..key }, Some(binding.clone())),
        (binding, _) => (key, binding.cloned()),
    }
}

fn call_status(error: &ClientError) -> Status {
    let code = match error {
        ClientError::Refused(RequestRefusal::ReadOnly) => Code::PermissionDenied,
        ClientError::Refused(RequestRefusal::TooLarge { .. }) => Code::InvalidArgument,
        ClientError::Refused(RequestRefusal::TimestampReused) => {
            let message = "the call had no effect, because another process uses the gateway's client; repeat it with a new key";
            return gateway_error(Code::FailedPrecondition, message);
        }
        ClientError::Refused(RequestRefusal::TooOld) => {
            let message = "the replicas no longer remember whether this call ran, and it will not run now; check its effect";
            return gateway_error(Code::DataLoss, message);
        }
        ClientError::ResultGone(_) => return result_gone(),
        ClientError::ReadCouldWrite => Code::FailedPrecondition,
        ClientError::NotSent | ClientError::NoQuorum { timestamp: None, .. } => Code::Unavailable,
        _ => Code::DeadlineExceeded,
    };
    gateway_error(code, error)
}

fn result_gone() -> Status {
    gateway_error(Code::DataLoss, "the call ran once, but its result is no longer kept")
}

fn internal(error: impl std::fmt::Display) -> Status {
    gateway_error(Code::Internal, error)
}
