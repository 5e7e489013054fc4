//! Calls of any service: one operation, answered with a result or a refusal.

use super::Client;
use crate::driver::Command;
use crate::{ClientError, Reservation};
use pbft_message::call::{BUSY, RESULT_TOO_LARGE, refusal_text};
use pbft_message::{Blob, Timestamp};
use std::pin::pin;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

const BUSY_PAUSE: Duration = Duration::from_millis(200);

/// A service's answer to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "the service may have refused the call"]
pub enum Answer {
    /// The result. A program's is UTF-8 text.
    Done(Blob),
    /// The service refused the call, for this reason.
    Refused(String),
}

impl From<Blob> for Answer {
    fn from(result: Blob) -> Self {
        match refusal_text(&result) {
            Some(reason) => Self::Refused(reason.to_owned()),
            None => Self::Done(result),
        }
    }
}

impl Client {
    /// Sends one operation to the cluster's service, and returns its answer. The operation takes effect at most once.
    ///
    /// Concurrent calls share requests, as [`operation`](Self::operation) describes. To retry a call whose outcome is unknown,
    /// send it with [`call_at`](Self::call_at) from the start.
    pub async fn call(&self, operation: impl AsRef<[u8]>) -> Result<Answer, ClientError> {
        let operation = operation.as_ref();
        let began = Instant::now();
        loop {
            let result = self.operation(operation.to_vec()).await?.result;
            // A call that found a program's queue full has not run.
            if refusal_text(&result) != Some(BUSY) || !self.serves_program() || began.elapsed() >= self.timeout {
                return self.answer_alone_if_too_large(operation, result).await;
            }
            sleep(BUSY_PAUSE).await;
        }
    }

    /// Like [`call`](Self::call), for an operation that only reads. It is not ordered if a quorum answers alike.
    ///
    /// The call never changes the service's state: an operation that could write is refused. See [`read`](Self::read).
    pub async fn call_read(&self, operation: impl AsRef<[u8]>) -> Result<Answer, ClientError> {
        let operation = operation.as_ref();
        if let Some(result) = self.read_without_ordering(&operation.into()).await? {
            return Ok(result.into());
        }
        self.call(self.as_read(operation).await?).await
    }

    /// Reserves a timestamp for [`call_at`](Self::call_at), so that the caller can record it before anything is sent.
    /// Like a request, it waits while the cluster's `requests_in_flight` are in use.
    pub async fn reserve_timestamp(&self) -> Result<Reservation, ClientError> {
        let (done, reserved) = oneshot::channel();
        self.commands.send(Command::Reserve(done)).await.map_err(|_| ClientError::Closed)?;
        let answer = timeout(self.timeout, reserved).await.map_err(|_| ClientError::NotSent)?;
        answer.map_err(|_| ClientError::Closed)?
    }

    /// Sends a call in a request of its own, with this timestamp. However often that is repeated, also by a later process, the
    /// call takes effect at most once.
    pub async fn call_at(&self, timestamp: Timestamp, operation: impl AsRef<[u8]>) -> Result<Answer, ClientError> {
        let operations = vec![operation.as_ref().to_vec()];
        let accepted = self.learning_floor(self.timeout, pin!(self.retry(timestamp, operations))).await?;
        Ok(first_answer(accepted.results))
    }

    /// The calls in one request share the room for results, so a call that was refused for lack of it may fit alone.
    async fn answer_alone_if_too_large(&self, operation: &[u8], result: Blob) -> Result<Answer, ClientError> {
        if refusal_text(&result) != Some(RESULT_TOO_LARGE) {
            return Ok(result.into());
        }
        let accepted = Box::pin(self.request(vec![operation.to_vec()])).await?;
        Ok(first_answer(accepted.results))
    }
}

fn first_answer(results: Vec<Blob>) -> Answer {
    results.into_iter().next().unwrap_or_default().into()
}
