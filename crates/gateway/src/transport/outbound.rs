//! Builds HTTP responses: pages, unary results, errors and streams.

use super::encoding::{Encoding, ResponseMessage, http_status, json_error, json_stream_error};
use super::range_spool::RangeSpool;
use super::send_budget::SendBudget;
use crate::errors::gateway_error;
use crate::limits::SMALL_MESSAGE_BYTES;
use crate::mutex::lock;
use bytes::Bytes;
use futures_util::stream::{BoxStream, poll_fn};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use hyper::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Response, StatusCode};
use prometheus_client::metrics::counter::Counter;
use std::sync::{Arc, Mutex};
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// The size of a message that others may join in a stream's queue, and of all those together.
const MAX_JOINED_BYTES: usize = SMALL_MESSAGE_BYTES / 2;

/// The body of every response. An error cuts the response off.
pub type Body = UnsyncBoxBody<Bytes, Status>;

/// The encoded result of a unary call.
pub enum Encoded {
    Whole(Vec<u8>),
    Spooled(RangeSpool),
}

/// A response with a complete body.
pub fn page_response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = response(content_type, whole(body.into()));
    *response.status_mut() = status;
    response
}

/// The response to a unary call that succeeded.
pub fn unary_response(encoding: Encoding, message: Bytes) -> Response<Body> {
    let body = match encoding {
        Encoding::Grpc => {
            let frames = [Frame::data(message), Frame::trailers(grpc_trailers(&Status::ok("")))];
            StreamBody::new(tokio_stream::iter(frames.map(Ok))).boxed_unsync()
        }
        Encoding::Json => whole(message),
    };
    response(encoding.content_type(), body)
}

/// The response that carries a spool. The call fails if the client reads nothing for `patience`, so that others get the spool's turn.
pub fn spooled_response(
    encoding: Encoding,
    spool: RangeSpool,
    patience: Duration,
    budget: Arc<SendBudget>,
    close: CancellationToken,
) -> Response<Body> {
    let (sender, items) = mpsc::channel(1);
    let items = Box::pin(ReceiverStream::new(items));
    let mut response = StreamResponse { items, encoding }.starting_with(Some(Ok(spool.start())));
    if encoding == Encoding::Json {
        response.headers_mut().insert(CONTENT_LENGTH, spool.length().into());
    }
    tokio::spawn(async move {
        let status = send_pieces(spool, &sender, patience, &budget, &close).await.err().unwrap_or_else(|| Status::ok(""));
        if status.code() != Code::Ok {
            tracing::warn!(event = "range_not_sent", error = status.message(), "a large range cannot be sent, and its call fails");
        }
        // JSON has no place for a late error. The client sees that the body is shorter than announced.
        if encoding == Encoding::Grpc {
            let _ = sender.send(Err(status)).await;
        }
    });
    response
}

async fn send_pieces(
    mut spool: RangeSpool,
    sender: &mpsc::Sender<Item>,
    patience: Duration,
    budget: &Arc<SendBudget>,
    close: &CancellationToken,
) -> Result<(), Status> {
    let stalled = |_| gateway_error(Code::DeadlineExceeded, "the client has stopped reading the range");
    let unreadable = |error| gateway_error(Code::Unavailable, format!("cannot read the temporary file of a large range: {error}"));
    while let Ok(slot) = timeout(patience, sender.reserve()).await.map_err(stalled)? {
        let Some(piece) = spool.pop().await.map_err(unreadable)? else { break };
        let _turn = budget.wait_for_memory().await;
        slot.send(Ok(budget.charge(piece, close)));
    }
    Ok(())
}

/// The response to a call that failed before its first message.
pub fn error_response(encoding: Encoding, status: &Status) -> Response<Body> {
    if encoding == Encoding::Json {
        return page_response(http_status(status.code()), encoding.content_type(), json_error(status));
    }
    let mut response = response(encoding.content_type(), Body::default());
    response.headers_mut().extend(grpc_trailers(status));
    response
}

fn whole(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

fn response(content_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn grpc_trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // The message is percent-encoded, so it is always a valid header value.
    let _ = status.add_header(&mut trailers);
    trailers
}

/// An encoded message of a stream, or the status that ends the stream.
type Item = Result<Bytes, Status>;

/// The response that carries a stream.
pub struct StreamResponse {
    items: BoxStream<'static, Item>,
    encoding: Encoding,
}

impl StreamResponse {
    /// The response with status 200, whatever follows.
    pub fn at_once(self) -> Response<Body> {
        self.starting_with(None)
    }

    /// Waits for the first item. If the stream fails before its first message, the HTTP status says so.
    pub async fn with_status(mut self) -> Response<Body> {
        match self.items.next().await {
            Some(Err(status)) if status.code() != Code::Ok => {
                page_response(http_status(status.code()), self.encoding.content_type(), json_stream_error(&status))
            }
            first => self.starting_with(first),
        }
    }

    /// Like [`with_status`](Self::with_status), for text of another type. A later failure cuts the response off, so that no client
    /// takes a part for the whole.
    pub async fn of_text(mut self, content_type: &'static str) -> Response<Body> {
        let first = self.items.next().await;
        if let Some(Err(status)) = &first {
            return error_response(self.encoding, status);
        }
        let items = tokio_stream::iter(first).chain(self.items);
        let frames = items.filter(|item| !item.as_ref().is_err_and(|status| status.code() == Code::Ok));
        let mut response = response(content_type, StreamBody::new(frames.map(|item| item.map(Frame::data))).boxed_unsync());
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    fn starting_with(self, first: Option<Item>) -> Response<Body> {
        let Self { items, encoding } = self;
        let frames = tokio_stream::iter(first).chain(items).filter_map(move |item| match (item, encoding) {
            (Ok(message), _) => Some(Frame::data(message)),
            (Err(status), Encoding::Grpc) => Some(Frame::trailers(grpc_trailers(&status))),
            (Err(status), Encoding::Json) => (status.code() != Code::Ok).then(|| Frame::data(json_stream_error(&status).into())),
        });
        response(encoding.content_type(), StreamBody::new(frames.map(Ok)).boxed_unsync())
    }
}

/// The encoded messages that have joined the queued one, or `None` if none may.
type Joined = Arc<Mutex<Option<Vec<u8>>>>;

/// The queued items, each followed by the messages that have joined it.
fn with_joined(mut items: mpsc::Receiver<Item>, joined: Joined) -> BoxStream<'static, Item> {
    let groups = poll_fn(move |context| {
        // The lock keeps a sender from queueing the next item before the messages behind this one are taken.
        let mut joined = lock(&joined);
        let first = ready!(items.poll_recv(context));
        let rest = joined.take().filter(|bytes| !bytes.is_empty()).map(|bytes| Ok(Bytes::from(bytes)));
        Poll::Ready(first.map(|first| tokio_stream::iter([first].into_iter().chain(rest))))
    });
    Box::pin(futures_util::StreamExt::flatten(groups))
}

/// The sending half of a stream. It queues one message, which becomes one HTTP chunk. Small gRPC messages join a queued one, because
/// a write for each would cost more than building it.
#[derive(Clone)]
pub struct Outbound {
    items: mpsc::Sender<Item>,
    joined: Joined,
    encoding: Encoding,
    budget: Arc<SendBudget>,
    close: CancellationToken,
    sent_bytes: Counter,
}

impl Outbound {
    /// Opens a stream on the connection that `close` closes. Returns it with the response that carries it.
    pub fn open(
        encoding: Encoding,
        budget: Arc<SendBudget>,
        close: CancellationToken,
        sent_bytes: Counter,
    ) -> (Self, StreamResponse) {
        let (items, receiver) = mpsc::channel(1);
        let joined = Joined::default();
        let response = StreamResponse { items: with_joined(receiver, joined.clone()), encoding };
        (Self { items, joined, encoding, budget, close, sent_bytes }, response)
    }

    pub const fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Waits until the queue is empty. Call it before gathering a large message, so that a stalled stream holds none.
    pub async fn ready(&self) -> Result<(), Status> {
        self.items.reserve().await.map(drop).map_err(|_| client_gone())
    }

    /// Whether a message of about `size` bytes would join a queued one, and so would not wait.
    pub fn can_join(&self, size: usize) -> bool {
        lock(&self.joined).as_ref().is_some_and(|joined| has_room(joined, size))
    }

    pub async fn send(&self, message: &impl ResponseMessage) -> Result<(), Status> {
        self.queue(message.encoded_len(), || self.encoding.encode_item(message)).await
    }

    /// Sends bytes that are encoded already.
    pub async fn send_bytes(&self, bytes: Vec<u8>) -> Result<(), Status> {
        self.queue(bytes.len(), || Ok(bytes)).await
    }

    /// Sends a message of about `size` bytes, which is built only once there is memory for it.
    pub async fn send_with<T: ResponseMessage>(&self, size: usize, build: impl FnOnce() -> T) -> Result<(), Status> {
        self.queue(size, || self.encoding.encode_item(&build())).await
    }

    async fn queue(&self, size: usize, encode: impl FnOnce() -> Result<Vec<u8>, Status>) -> Result<(), Status> {
        if let Some(joined) = lock(&self.joined).as_mut().filter(|joined| has_room(joined, size)) {
            let bytes = encode()?;
            self.sent_bytes.inc_by(bytes.len() as u64);
            joined.extend(bytes);
            return Ok(());
        }
        let slot = self.items.reserve().await.map_err(|_| client_gone())?;
        let bytes = if size > SMALL_MESSAGE_BYTES {
            let _turn = self.budget.wait_for_memory().await;
            self.budget.charge(encode()?, &self.close)
        } else {
            encode()?.into()
        };
        self.sent_bytes.inc_by(bytes.len() as u64);
        let mut joined = lock(&self.joined);
        // Some JSON clients take each chunk for one message.
        *joined = (self.encoding == Encoding::Grpc && size <= MAX_JOINED_BYTES).then(Vec::new);
        slot.send(Ok(bytes));
        Ok(())
    }

    /// Waits until the client has gone, and returns the status that says so.
    pub async fn closed(&self) -> Status {
        self.items.closed().await;
        client_gone()
    }

    /// Ends the stream.
    pub async fn finish(self, result: Result<(), Status>) {
        let _ = self.items.send(Err(result.err().unwrap_or_else(|| Status::ok("")))).await;
    }
}

const fn has_room(joined: &[u8], size: usize) -> bool {
    joined.len().saturating_add(size) <= MAX_JOINED_BYTES
}

fn client_gone() -> Status {
    Status::cancelled("the client has closed the stream")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{KeyValue, RangeResponse};
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn small_grpc_messages_share_a_frame_and_keep_their_order() {
        let message = |size| KeyValue { key: vec![1; size].into(), ..KeyValue::default() };
        let budget = SendBudget::new(1 << 20, Counter::default());
        let (outbound, response) = Outbound::open(Encoding::Grpc, budget, CancellationToken::new(), Counter::default());
        for size in [1, 2, 3] {
            outbound.send(&message(size)).await.unwrap();
        }
        assert_eq!((outbound.can_join(100), outbound.can_join(9000)), (true, false));
        let sending = async move {
            outbound.send(&message(9000)).await.unwrap();
            outbound.send(&message(4)).await.unwrap();
        };
        let (_, lengths) = tokio::join!(sending, response.items.map(|item| item.unwrap().len()).collect::<Vec<_>>());
        assert_eq!(lengths, [8, 19, 9008, 11]);
    }

    #[tokio::test]
    async fn text_that_fails_after_its_start_has_no_regular_end() {
        for (result, expected) in [(Ok(()), Some(Bytes::from("line"))), (Err(client_gone()), None)] {
            let budget = SendBudget::new(1 << 20, Counter::default());
            let (outbound, response) = Outbound::open(Encoding::Json, budget, CancellationToken::new(), Counter::default());
            outbound.send_bytes(b"line".to_vec()).await.unwrap();
            let body = response.of_text("text/plain").await.into_body();
            let ((), received) = tokio::join!(outbound.finish(result), body.collect());
            assert_eq!(received.ok().map(|received| received.to_bytes()), expected);
        }
    }

    #[tokio::test]
    async fn a_json_message_has_a_chunk_of_its_own() {
        let budget = SendBudget::new(1 << 20, Counter::default());
        let (outbound, _response) = Outbound::open(Encoding::Json, budget, CancellationToken::new(), Counter::default());
        outbound.send(&KeyValue::default()).await.unwrap();
        assert!(!outbound.can_join(0));
    }

    #[tokio::test]
    async fn a_range_waits_for_a_full_budget_instead_of_disconnecting_another_client() {
        let turn = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let mut spool = RangeSpool::new(Encoding::Grpc, Arc::new(Semaphore::new(999)), turn);
        spool.push(RangeResponse { count: 7, ..RangeResponse::default() }).await.unwrap();
        let (budget, other) = (SendBudget::new(100, Counter::default()), CancellationToken::new());
        let unread = budget.charge(vec![0; 100], &other);

        let response = spooled_response(Encoding::Grpc, spool, Duration::from_secs(60), budget, CancellationToken::new());
        tokio::task::yield_now().await;
        drop(unread);
        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert_eq!((&body[..], other.is_cancelled()), (&[0, 0, 0, 0, 2, 32, 7][..], false));
    }

    #[tokio::test]
    async fn a_range_that_is_not_read_gives_up_its_turn_and_fails_only_its_own_call() {
        let turns = Arc::new(Semaphore::new(1));
        let mut spool = RangeSpool::new(Encoding::Grpc, Arc::new(Semaphore::new(999)), turns.clone().try_acquire_owned().unwrap());
        for key in ["a", "b", "c"] {
            let kvs = vec![KeyValue { key: key.into(), ..KeyValue::default() }];
            spool.push(RangeResponse { kvs, ..RangeResponse::default() }).await.unwrap();
        }
        let budget = SendBudget::new(999, Counter::default());
        let response = spooled_response(Encoding::Grpc, spool, Duration::from_millis(1), budget, CancellationToken::new());
        let _free = turns.acquire().await.unwrap();

        let body = response.into_body().collect().await.unwrap();
        let status = Status::from_header_map(body.trailers().unwrap()).unwrap();
        assert_eq!((status.code(), status.message()), (Code::DeadlineExceeded, "pbft: the client has stopped reading the range"));
    }
}
