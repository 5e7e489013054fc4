//! Runs one unary call or stream: admission, decoding, encoding and metrics.

use super::config::GatewayConfig;
use crate::api::Api;
use crate::calls::Calls;
use crate::errors::EtcdError;
use crate::identity::Identity;
use crate::limits::{DOWNLOAD_STALL_TIMEOUT, SMALL_MESSAGE_BYTES};
use crate::methods::{KV, Kind, LEASE, Method};
use crate::metrics::{CallRecord, GaugeGuard, Metrics};
use crate::transport::{
    Body, Encoded, Encoding, Inbound, Outbound, RequestMessage, ResponseMessage, SendBudget, StreamResponse, error_response,
    spooled_response, unary_response,
};
use crate::watch::Hub;
use hyper::body::Incoming;
use hyper::{Request, Response};
use pbft_kv::Place;
use pbft_services::kv::Login;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// The interval at which a stream that requires a leader checks for a quorum. Two failed checks in a row end it.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// A client that opens a JSON stream and sends nothing for this time is taken to be waiting for the response's headers.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);

/// The state that all connections share.
pub struct Shared {
    pub config: GatewayConfig,
    pub api: Arc<Api>,
    /// The calls of callers that are not authenticated.
    pub anonymous: Arc<Api>,
    pub calls: Arc<Calls>,
    pub hub: Arc<Hub>,
    pub metrics: Arc<Metrics>,
    /// A permit for each open stream or waiting call of the kind.
    pub keep_alive_streams: Arc<Semaphore>,
    pub other_streams: Arc<Semaphore>,
    pub contenders: Semaphore,
    pub request_budget: Arc<Semaphore>,
    pub response_budget: Arc<SendBudget>,
    pub small_response_budget: Arc<SendBudget>,
    pub stream_budget: Arc<SendBudget>,
    pub stopping: CancellationToken,
}

impl Shared {
    /// The calls of a connection's caller.
    pub fn api_for(&self, identity: Option<&Identity>, login: Option<Login>) -> Arc<Api> {
        self.api.for_caller(if identity.is_some() { &self.api } else { &self.anonymous }, login)
    }
}

/// A client's connection.
#[derive(Default)]
pub struct Connection {
    /// Closes the connection when cancelled.
    pub close: CancellationToken,
    /// The caller, if the socket's mode or a client certificate has authenticated it.
    pub identity: OnceLock<Identity>,
    /// The client's address, for the log.
    pub peer: OnceLock<String>,
    /// The gateway's address, if the connection uses TCP.
    pub local_address: OnceLock<SocketAddr>,
    /// The connection's place in the line for the store's work.
    pub place: Place,
}

impl Connection {
    pub fn authenticate(&self, identity: Option<Identity>) {
        if let Some(identity) = identity {
            _ = self.identity.set(identity);
        }
    }
}

/// A call whose headers have arrived.
pub struct Call {
    method: &'static Method,
    record: CallRecord,
    encoding: Encoding,
    inbound: Inbound,
    /// Whether the client asked for its stream to end when the cluster cannot be reached.
    requires_leader: bool,
    connection: Arc<Connection>,
    shared: Arc<Shared>,
}

impl Call {
    pub fn new(method: &'static Method, request: Request<Incoming>, connection: Arc<Connection>, shared: Arc<Shared>) -> Self {
        let encoding = Encoding::of(request.headers());
        let is_set = |name: &str| request.headers().get(name).is_some_and(|value| value == "true");
        let requires_leader = is_set("hasleader") || is_set("grpc-metadata-hasleader");
        let inbound = Inbound::new(
            request.into_body(),
            encoding,
            shared.config.max_request_bytes,
            shared.request_budget.clone(),
            shared.metrics.received_bytes.clone(),
        );
        Self { method, record: CallRecord::start(&shared.metrics, method), encoding, inbound, requires_leader, connection, shared }
    }

    /// Answers one request with `handler`.
    pub async fn unary<T, U, F>(self, handler: impl FnOnce(T) -> F) -> Response<Body>
    where
        T: RequestMessage,
        U: ResponseMessage,
        F: Future<Output = Result<U, Status>>,
    {
        self.unary_encoded(|request, encoding| async move { encoding.encode(&handler(request).await?).map(Encoded::Whole) }).await
    }

    /// Like [`unary`](Self::unary), for a handler that encodes its response.
    pub async fn unary_encoded<T, F>(mut self, handler: impl FnOnce(T, Encoding) -> F) -> Response<Body>
    where
        T: RequestMessage,
        F: Future<Output = Result<Encoded, Status>>,
    {
        let result = async {
            let is_waiting = self.method.kind == Kind::Waiting;
            let (_permit, request) = if is_waiting {
                (self.shared.contenders.try_acquire().map_err(|_| EtcdError::TooManyRequests)?, self.inbound.only_small().await?)
            } else {
                (self.shared.api.admit()?, self.inbound.only().await?)
            };
            // Passed by value, the handler's future would take its space twice in that of every call.
            let handling = pin!(handler(request, self.encoding));
            tokio::select! {
                biased;
                response = self.inbound.discard_during(handling) => response,
                () = self.shared.stopping.cancelled(), if is_waiting => Err(EtcdError::Stopped.into()),
            }
        };
        let result = result.await;
        self.respond(result).await
    }

    /// Answers with `handler` once the whole body has arrived.
    pub async fn with_whole_body<F>(mut self, handler: impl FnOnce(Vec<u8>) -> F) -> Response<Body>
    where
        F: Future<Output = Result<Vec<u8>, Status>>,
    {
        let result = async {
            let _permit = self.shared.api.admit()?;
            handler(self.inbound.whole().await?).await.map(Encoded::Whole)
        };
        let result = result.await;
        self.respond(result).await
    }

    async fn respond(self, result: Result<Encoded, Status>) -> Response<Body> {
        match result {
            Ok(Encoded::Spooled(spool)) => {
                self.record.finish(Code::Ok);
                self.shared.metrics.sent_bytes.inc_by(spool.length() as u64);
                let (budget, close) = (self.shared.response_budget.clone(), self.connection.close.clone());
                spooled_response(self.encoding, spool, DOWNLOAD_STALL_TIMEOUT, budget, close)
            }
            Ok(Encoded::Whole(bytes)) => {
                self.record.finish(Code::Ok);
                let Shared { response_budget, small_response_budget, metrics, .. } = &*self.shared;
                metrics.sent_bytes.inc_by(bytes.len() as u64);
                let budget = if bytes.len() > SMALL_MESSAGE_BYTES { response_budget } else { small_response_budget };
                unary_response(self.encoding, budget.charge(bytes, &self.connection.close))
            }
            Err(status) => {
                let status = self.shared.api.explain(status);
                self.fail(&status).await
            }
        }
    }

    /// Starts `handler` in a task that ends when the client goes or the gateway stops.
    ///
    /// As in etcd, the headers of a JSON response wait for the first message, because clients look for a failure in the HTTP status.
    pub async fn stream<F>(mut self, handler: impl FnOnce(Inbound, Outbound) -> F) -> Response<Body>
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let permit = match self.stream_permit() {
            Ok(permit) => permit,
            Err(status) => return self.fail(&status).await,
        };
        let delays_headers = match self.encoding {
            Encoding::Grpc => false,
            Encoding::Json => match self.inbound.starts_within(FIRST_REQUEST_WAIT).await {
                Ok(has_started) => has_started,
                Err(status) => return self.fail(&status).await,
            },
        };
        let response = self.spawn(permit, handler);
        if delays_headers { response.with_status().await } else { response.at_once() }
    }

    /// Like [`stream`](Self::stream), for a `GET` whose response is text of this type.
    pub async fn text_stream<F>(self, content_type: &'static str, handler: impl FnOnce(Outbound) -> F) -> Response<Body>
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        match self.stream_permit() {
            Ok(permit) => self.spawn(permit, |_, outbound| handler(outbound)).of_text(content_type).await,
            Err(status) => self.fail(&status).await,
        }
    }

    fn stream_permit(&self) -> Result<OwnedSemaphorePermit, Status> {
        let permits = if self.method.service == LEASE { &self.shared.keep_alive_streams } else { &self.shared.other_streams };
        permits.clone().try_acquire_owned().map_err(|_| EtcdError::TooManyRequests.into())
    }

    fn spawn<F>(self, permit: OwnedSemaphorePermit, handler: impl FnOnce(Inbound, Outbound) -> F) -> StreamResponse
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        // Streamed ranges must not use up the watchers' memory.
        let budget = Arc::clone(if self.method.service == KV { &self.shared.response_budget } else { &self.shared.stream_budget });
        let Self { record, encoding, inbound, requires_leader, connection, shared, .. } = self;
        let (outbound, response) = Outbound::open(encoding, budget, connection.close.clone(), shared.metrics.sent_bytes.clone());
        let serving = handler(inbound, outbound.clone());
        tokio::spawn(async move {
            let _held = (permit, connection, GaugeGuard::new(&shared.metrics.streams));
            let result = tokio::select! {
                result = serving => result,
                status = outbound.closed() => Err(status),
                () = shared.stopping.cancelled() => Err(EtcdError::Stopped.into()),
                () = quorum_lost(&shared.api), if requires_leader => Err(EtcdError::NoLeader.into()),
            };
            let result = result.map_err(|status| shared.api.explain(status));
            record.finish(result.as_ref().map_or_else(Status::code, |()| Code::Ok));
            outbound.finish(result).await;
        });
        response
    }

    /// Answers with an error.
    pub async fn fail(self, status: &Status) -> Response<Body> {
        self.record.finish(status.code());
        if self.encoding == Encoding::Json && status.code() != Code::DeadlineExceeded {
            self.inbound.discard().await;
        }
        error_response(self.encoding, status)
    }
}

async fn quorum_lost(api: &Api) {
    let mut had_quorum = true;
    loop {
        tokio::time::sleep(QUORUM_CHECK_INTERVAL).await;
        let has_quorum = api.has_quorum();
        if !had_quorum && !has_quorum {
            return;
        }
        had_quorum = has_quorum;
    }
}
