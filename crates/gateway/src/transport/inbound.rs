//! Reads the messages of a request body within the limits on size, memory and time.

use super::encoding::{Encoding, RequestMessage, malformed};
use super::splitter::Splitter;
use crate::errors::{EtcdError, gateway_error};
use crate::limits::{RECEIVE_TIMEOUT, SMALL_MESSAGE_BYTES};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Code, Status};

/// The receiving half of a call.
pub struct Inbound {
    body: Incoming,
    encoding: Encoding,
    splitter: Splitter,
    /// The shared budget for large requests, with a permit per byte.
    budget: Arc<Semaphore>,
    /// The permits for the buffered bytes, or for the message last returned.
    charge: Option<OwnedSemaphorePermit>,
    /// The time by which the incomplete message must have arrived.
    deadline: Option<Instant>,
}

impl Inbound {
    pub fn new(body: Incoming, encoding: Encoding, budget: Arc<Semaphore>) -> Self {
        Self { body, encoding, splitter: Splitter::new(encoding), budget, charge: None, deadline: None }
    }

    /// The request of a unary call. An empty body is an empty request.
    pub async fn only<T: RequestMessage>(&mut self) -> Result<T, Status> {
        self.deadline = Instant::now().checked_add(RECEIVE_TIMEOUT);
        self.next().await.map(Option::unwrap_or_default)
    }

    /// The next message, or `None` at the end of the body. Cancelling the call loses nothing.
    pub async fn next<T: RequestMessage>(&mut self) -> Result<Option<T>, Status> {
        loop {
            self.update_charge()?;
            if let Some(message) = self.splitter.pop()? {
                self.deadline = None;
                return self.encoding.decode(message).map(Some);
            }
            let is_incomplete = self.splitter.buffered() > 0;
            self.deadline = self.deadline.or_else(|| Instant::now().checked_add(RECEIVE_TIMEOUT).filter(|_| is_incomplete));
            let frame = match self.deadline {
                Some(deadline) => timeout_at(deadline, self.body.frame())
                    .await
                    .map_err(|_| gateway_error(Code::DeadlineExceeded, "the request did not arrive in time"))?,
                None => self.body.frame().await,
            };
            match frame {
                Some(Ok(frame)) => self.splitter.push(&frame.into_data().unwrap_or_default()),
                Some(Err(error)) => return Err(gateway_error(Code::Cancelled, error)),
                None if is_incomplete => return Err(malformed("HTTP", &"the body ends within a message")),
                None => return Ok(None),
            }
        }
    }

    /// Reads and discards the rest of the body. Many HTTP/1 clients read no response before they have sent their request.
    pub async fn discard(self) {
        let Self { mut body, splitter, charge, .. } = self;
        drop((splitter, charge));
        let _ = timeout(RECEIVE_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
    }

    /// Charges the buffered bytes, and releases the last message. It refuses rather than waits, because a waiting stream would block
    /// its connection's window.
    pub fn update_charge(&mut self) -> Result<(), Status> {
        self.charge = None;
        if self.splitter.buffered() > SMALL_MESSAGE_BYTES {
            let bytes = u32::try_from(self.splitter.buffered()).unwrap_or(u32::MAX);
            self.charge = Some(self.budget.clone().try_acquire_many_owned(bytes).map_err(|_| EtcdError::TooManyRequests)?);
        }
        Ok(())
    }
}
