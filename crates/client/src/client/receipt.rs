//! Requests that come with a receipt (R27).

use super::{Client, blobs, next_answer, retry_error};
use crate::driver::{ReceiptOrder, Submission};
use crate::{Accepted, ClientError};
use pbft_message::{
    Blob, Chain, ClientMessage, Epoch, Receipt, ReplicaId, ReplicaMessage, Request, RequestRefusal, SequenceNumber, Signed,
    Timestamp,
};
use pbft_protocol::session::{PendingReceipt, RETRY_MAX};
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

/// The initial time after which the replicas are asked again. It doubles with each attempt.
const FIRST_RETRY: Duration = Duration::from_millis(300);

/// The reason why a request ended without a receipt.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiptError {
    /// The request failed.
    #[error(transparent)]
    Request(#[from] ClientError),
    /// The request took effect, but too few replicas signed in time. [`Client::retry_with_receipt`] asks again.
    #[error("request {timestamp} took effect at sequence number {sequence}, but too few replicas signed its receipt in time")]
    Unsigned {
        /// The request's timestamp.
        timestamp: Timestamp,
        /// The sequence number at which it was ordered.
        sequence: SequenceNumber,
        /// One result for each operation.
        results: Vec<Blob>,
    },
}

impl Client {
    /// Like [`request`](Self::request), but returns a [`Receipt`]: the results, with a proof that anyone can verify offline.
    /// If the replicas are slow to sign, they delay this client's later requests by up to 2 s, so that those do not evict the results.
    pub async fn request_with_receipt(&self, operations: Vec<Vec<u8>>) -> Result<Receipt, ReceiptError> {
        self.submit_with_receipt(Submission::New(blobs(operations))).await
    }

    /// Like [`retry`](Self::retry), but returns a [`Receipt`]. This also gets the receipt of an earlier request, for as long as the
    /// replicas keep its results.
    pub async fn retry_with_receipt(&self, timestamp: Timestamp, operations: Vec<Vec<u8>>) -> Result<Receipt, ReceiptError> {
        self.submit_with_receipt(Submission::Retry(timestamp, blobs(operations))).await.map_err(|error| match error {
            ReceiptError::Request(error) => retry_error(timestamp, error).into(),
            error => error,
        })
    }

    /// Like [`submit`](Self::submit), it signs new operations again if another process has taken their timestamp.
    async fn submit_with_receipt(&self, mut submission: Submission) -> Result<Receipt, ReceiptError> {
        let began = Instant::now();
        loop {
            let spare = submission.spare();
            match (self.attempt_with_receipt(submission, self.timeout.saturating_sub(began.elapsed())).await, spare) {
                (Err(ReceiptError::Request(ClientError::Refused(RequestRefusal::TimestampReused))), Some(spare)) => {
                    submission = spare
                }
                (result, _) => return result,
            }
        }
    }

    async fn attempt_with_receipt(&self, submission: Submission, time: Duration) -> Result<Receipt, ReceiptError> {
        let (began, (query, sender, answers), (signed, request)) = (Instant::now(), self.new_query(), oneshot::channel());
        let (_collecting, finished) = oneshot::channel();
        let order = ReceiptOrder { query, answers: sender, signed, finished };
        let accepted = self.learning_floor(time, pin!(self.enqueue(submission, Some(order), time))).await?;
        let (request, chain) = request.await.map_err(|_| ClientError::Closed)?;
        let time = time.saturating_sub(began.elapsed()).max(FIRST_RETRY);
        let receipt = timeout(time, self.collect_attestations(chain, request, &accepted, answers)).await.ok().flatten();
        let Accepted { timestamp, sequence, results } = accepted;
        receipt.ok_or(ReceiptError::Unsigned { timestamp, sequence, results })
    }

    /// Asks again until f + 1 replicas of one epoch have signed. Returns `None` if the client is closed.
    async fn collect_attestations(
        &self,
        chain: Chain,
        request: Signed<Request>,
        accepted: &Accepted,
        mut answers: mpsc::Receiver<(ReplicaId, ReplicaMessage)>,
    ) -> Option<Receipt> {
        let (client, timestamp) = (request.client, request.timestamp);
        let (mut pending, mut pause) = (PendingReceipt::new(chain, request.clone(), accepted), FIRST_RETRY);
        while !self.commands.is_closed() {
            let deadline = Instant::now().checked_add(pause)?;
            while let Some((_, answer)) = next_answer(&mut answers, Some(deadline)).await {
                if let ReplicaMessage::Attestation { attestation, .. } = answer
                    && let Some(receipt) = pending.add(&attestation)
                {
                    return Some(receipt);
                }
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if let Some(chain) = self.wait_for_epoch(Epoch(pending.chain().epoch().0.saturating_add(1)), left).await {
                pending = PendingReceipt::new(chain, request.clone(), accepted);
            }
            pause = pause.saturating_mul(2).min(RETRY_MAX);
            answers = self.query_all(|query| ClientMessage::Attest { query, client, timestamp }).await.answers;
        }
        None
    }
}
