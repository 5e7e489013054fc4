//! Linearizable reads that are ordered only if they must be (R21).

use super::Client;
use crate::ClientError;
use crate::driver::Command;
use crate::reads::{HoldsInBetween, PendingRead};
use pbft_message::Blob;
use tokio::sync::oneshot;

impl Client {
    /// Runs a read-only operation and returns its result, which reflects every write that completed before the call.
    ///
    /// It takes one round trip if a quorum of replicas answer alike. Otherwise, as when the data is being written or the service
    /// has no [`read`](pbft_protocol::service::Reads::read), it is ordered like any [`operation`](Self::operation); so a write
    /// would take effect. Concurrent reads share messages.
    ///
    /// In an unordered result of the key-value store, the store's revision is 0. Entries keep their own revisions.
    pub async fn read(&self, operation: impl Into<Blob>) -> Result<Blob, ClientError> {
        let operation = operation.into();
        match self.read_unordered(operation.clone(), None).await {
            Some((result, _)) => Ok(result),
            None => Ok(self.operation(operation).await?.result),
        }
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
