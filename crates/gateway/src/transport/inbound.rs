//! Reads the messages of a request body within the limits on size, memory and time.
//!
//! A call keeps reading its body while it waits for something else. Unread HTTP/2 frames are charged to none of the gateway's
//! budgets, and h2 closes the whole connection if too many small ones pile up.

use super::encoding::{Encoding, RequestMessage, malformed};
use super::splitter::Splitter;
use crate::errors::{EtcdError, gateway_error};
use crate::limits::{MAX_BACKLOG_BYTES, RECEIVE_TIMEOUT, SMALL_MESSAGE_BYTES};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use prometheus_client::metrics::counter::Counter;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Code, Status};

/// The receiving half of a call.
pub struct Inbound {
    body: Incoming,
    has_ended: bool,
    encoding: Encoding,
    /// The limit on a request's size as protobuf.
    max_bytes: usize,
    splitter: Splitter,
    /// The shared budget for large requests, with a permit per byte.
    budget: Arc<Semaphore>,
    /// The permits for the buffered bytes, or for the message last returned.
    charge: Option<OwnedSemaphorePermit>,
    /// The time by which the incomplete message must have arrived.
    deadline: Option<Instant>,
    received_bytes: Counter,
}

impl Inbound {
    pub fn new(body: Incoming, encoding: Encoding, max_bytes: usize, budget: Arc<Semaphore>, received_bytes: Counter) -> Self {
        Self {
            body,
            has_ended: false,
            encoding,
            max_bytes,
            splitter: Splitter::new(encoding, encoding.max_message_bytes(max_bytes)),
            budget,
            charge: None,
            deadline: None,
            received_bytes,
        }
    }

    /// The request of a unary call. An empty body is an empty request.
    pub async fn only<T: RequestMessage>(&mut self) -> Result<T, Status> {
        self.deadline = Instant::now().checked_add(RECEIVE_TIMEOUT);
        self.next().await.map(Option::unwrap_or_default)
    }

    /// Like [`only`](Self::only), for a call that may last indefinitely and so must not hold a part of the budget.
    pub async fn only_small<T: RequestMessage>(&mut self) -> Result<T, Status> {
        let request = self.only().await?;
        if self.charge.is_none() { Ok(request) } else { Err(EtcdError::RequestTooLarge.into()) }
    }

    /// The whole body of a service's call. The call must not run before its end is known, because that could change its meaning.
    pub async fn whole(&mut self) -> Result<Vec<u8>, Status> {
        let reading = async {
            let mut body = Vec::new();
            while !self.has_ended {
                body.extend_from_slice(&self.next_frame().await?);
                if body.len() > self.max_bytes {
                    let message = format!(
                        "the call is too large: its JSON may have {} bytes, unless the gateway's --max-request-bytes is raised",
                        self.max_bytes
                    );
                    return Err(gateway_error(Code::InvalidArgument, message));
                }
                self.charge_for(body.len())?;
            }
            self.received_bytes.inc_by(body.len() as u64);
            Ok(body)
        };
        timeout(RECEIVE_TIMEOUT, reading).await.map_err(|_| too_slow())?
    }

    /// The next message, or `None` at the end of the body. Cancelling the call loses nothing.
    pub async fn next<T: RequestMessage>(&mut self) -> Result<Option<T>, Status> {
        loop {
            self.update_charge()?;
            if let Some(message) = self.next_buffered()? {
                return Ok(Some(message));
            }
            let is_incomplete = self.splitter.buffered() > 0;
            self.deadline = self.deadline.or_else(|| Instant::now().checked_add(RECEIVE_TIMEOUT).filter(|_| is_incomplete));
            match (self.has_ended, self.deadline) {
                (true, _) if is_incomplete => return Err(malformed("HTTP", &"the body ends within a message")),
                (true, _) => return Ok(None),
                (false, Some(deadline)) => timeout_at(deadline, self.receive()).await.map_err(|_| too_slow())??,
                (false, None) => self.receive().await?,
            }
        }
    }

    /// The next message, if it has arrived already.
    pub fn next_buffered<T: RequestMessage>(&mut self) -> Result<Option<T>, Status> {
        let Some(bytes) = self.splitter.pop()? else { return Ok(None) };
        self.deadline = None;
        self.received_bytes.inc_by(bytes.len() as u64);
        let message: T = self.encoding.decode(bytes)?;
        if message.encoded_len() > self.max_bytes {
            Err(EtcdError::RequestTooLarge.exceeding("--max-request-bytes").into())
        } else {
            Ok(Some(message))
        }
    }

    /// Waits for the start of the body. Returns `false` if the client has announced no length and sends nothing for `time`.
    pub async fn starts_within(&mut self, time: Duration) -> Result<bool, Status> {
        if self.body.size_hint().exact().is_some() {
            return Ok(true);
        }
        timeout(time, self.receive()).await.map_or(Ok(false), |received| received.map(|()| true))
    }

    /// Awaits a stream's `work`, and meanwhile buffers the messages that follow, up to [`MAX_BACKLOG_BYTES`].
    pub async fn buffer_during<T>(&mut self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let mut work = pin!(work);
        loop {
            self.update_charge()?;
            tokio::select! {
                biased;
                received = self.receive(), if !self.has_ended && self.splitter.buffered() < MAX_BACKLOG_BYTES => received?,
                result = &mut work => return result,
            }
        }
    }

    /// Awaits a unary call's `work`, and meanwhile discards whatever follows the request. A failure of the body is ignored,
    /// because its error would tell the client that a write had no effect.
    pub async fn discard_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        tokio::select! {
            biased;
            result = &mut work => result,
            () = self.skip_to_end() => work.await,
        }
    }

    /// Reads and discards the rest of the body. Many HTTP/1 clients read no response before they have sent their request.
    pub async fn discard(mut self) {
        (self.splitter, self.charge) = (Splitter::new(self.encoding, 0), None);
        let _ = timeout(RECEIVE_TIMEOUT, self.skip_to_end()).await;
    }

    async fn skip_to_end(&mut self) {
        while !self.has_ended {
            self.has_ended = !matches!(self.body.frame().await, Some(Ok(_)));
        }
    }

    /// Buffers the next frame of the body.
    async fn receive(&mut self) -> Result<(), Status> {
        let data = self.next_frame().await?;
        self.splitter.push(&data);
        Ok(())
    }

    /// The data of the body's next frame, which is empty at the end.
    async fn next_frame(&mut self) -> Result<Bytes, Status> {
        let frame = self.body.frame().await.transpose().map_err(|error| gateway_error(Code::Cancelled, error))?;
        self.has_ended = frame.is_none();
        Ok(frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default())
    }

    /// Charges the buffered bytes, and releases the last message.
    fn update_charge(&mut self) -> Result<(), Status> {
        self.charge_for(self.splitter.buffered())
    }

    /// Replaces the charge. It refuses rather than waits, because a waiting stream would block its connection's window.
    fn charge_for(&mut self, bytes: usize) -> Result<(), Status> {
        self.charge = None;
        if bytes > SMALL_MESSAGE_BYTES {
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            self.charge = Some(self.budget.clone().try_acquire_many_owned(bytes).map_err(|_| EtcdError::TooManyRequests)?);
        }
        Ok(())
    }
}

fn too_slow() -> Status {
    gateway_error(Code::DeadlineExceeded, "the request did not arrive in time")
}
