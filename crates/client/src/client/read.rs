//! Linearizable reads that are ordered only if they must be (R21).

use super::Client;
use crate::ClientError;
use crate::driver::Command;
use crate::reads::{HoldsInBetween, PendingRead};
use pbft_message::call::read_only;
use pbft_message::{Blob, MARKED_READS_PROTOCOL};
use tokio::sync::oneshot;

impl Client {
    /// Runs a read-only operation and returns its result, which reflects every write that completed before the call.
    ///
    /// It takes one round trip if a quorum of replicas answer alike. Otherwise, as when the data is being written or the service
    /// has no [`read`](pbft_protocol::service::Reads::read), it is ordered in the form [`as_read`](Self::as_read). The result
    /// of an operation that could write is then a [refusal](pbft_message::call::refusal). Concurrent reads share messages.
    ///
    /// A program's read is not ordered in those cases. The replicas run it at one revision, and f + 1 equal results count.
    ///
    /// In an unordered result of the key-value store, the store's revision is 0. Entries keep their own revisions.
    pub async fn read(&self, operation: impl Into<Blob>) -> Result<Blob, ClientError> {
        let operation = operation.into();
        match self.read_without_ordering(&operation).await? {
            Some(result) => Ok(result),
            None => Ok(self.operation(self.as_read(&operation).await?).await?.result),
        }
    }

    /// Returns `None` if the operation must be ordered.
    pub(super) async fn read_without_ordering(&self, operation: &Blob) -> Result<Option<Blob>, ClientError> {
        // A program recognises a read only by its mark, whereas other services are asked for the operation itself.
        let unordered = if self.serves_program() { read_only(operation).into() } else { operation.clone() };
        match self.read_unordered(unordered, None).await {
            Some((result, _)) => Ok(Some(result)),
            None => Box::pin(self.read_pinned(operation)).await,
        }
    }

    /// Marks an operation as a read, so that it cannot write when it is ordered. Use this to get a receipt for a read.
    ///
    /// Fails with [`ClientError::ReadCouldWrite`] if the service is not a program and the cluster's protocol version is below 4.
    pub async fn as_read(&self, operation: &[u8]) -> Result<Vec<u8>, ClientError> {
        let is_enforced = || self.serves_program() || self.chain().head().protocol_version() >= MARKED_READS_PROTOCOL;
        if !is_enforced() {
            // This client may not know yet that the operators have switched the version.
            self.wait_for_quorum(self.timeout).await?;
            Box::pin(self.refresh_chain(self.timeout)).await;
        }
        if is_enforced() { Ok(read_only(operation)) } else { Err(ClientError::ReadCouldWrite) }
    }

    pub(super) fn serves_program(&self) -> bool {
        self.chain().head().genesis().service.program
    }

    /// Like [`read`](Self::read), but returns `None` if the operation must be ordered.
    #[doc(hidden)]
    pub async fn try_read(&self, operation: impl Into<Blob>) -> Option<Blob> {
        self.read_unordered(operation.into(), None).await.map(|(result, _)| result)
    }

    /// Like [`read`](Self::read), with a revision of the service at which the result held, not below that of any completed
    /// write. Returns `None` if the operation must be ordered, which is left to the caller.
    pub async fn try_read_with_revision(&self, operation: impl Into<Blob>) -> Option<(Blob, u64)> {
        self.try_read_lasting(operation, |_, _| false).await
    }

    /// Like [`try_read_with_revision`](Self::try_read_with_revision), but succeeds more often beside writes. Given the operation and a
    /// result that it has at two revisions, `holds_in_between` says whether it must also have that result between them.
    #[doc(hidden)]
    pub async fn try_read_lasting(&self, operation: impl Into<Blob>, holds_in_between: HoldsInBetween) -> Option<(Blob, u64)> {
        self.read_unordered(operation.into(), Some(holds_in_between)).await
    }

    async fn read_unordered(&self, operation: Blob, revision_rule: Option<HoldsInBetween>) -> Option<(Blob, u64)> {
        let (done, result) = oneshot::channel();
        let read = PendingRead { operation, revision_rule, first_sent_at: None, results_per_answer: None, done };
        self.commands.send(Command::Read(read)).await.ok()?;
        result.await.ok()
    }
}
