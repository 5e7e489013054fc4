//! Questions that each replica's service answers without ordering (R26).

use super::Client;
use super::query::OpenQuery;
use crate::ClientError;
use pbft_message::{Blob, ClientMessage, ReplicaId, ReplicaMessage};

/// The replicas' answers to one question, as they arrive. Each is only its sender's claim.
pub struct ServiceAnswers {
    query: OpenQuery,
}

impl Client {
    /// Sends a question to the service of every replica. A replica may answer late or drop it, so [repeat](ServiceAnswers::repeat)
    /// it or apply a timeout.
    pub async fn query_service(&self, question: Vec<u8>) -> Result<ServiceAnswers, ClientError> {
        let query = self.query_all(|query| ClientMessage::ServiceQuery { query, question: Blob::from(question) }).await;
        if self.commands.is_closed() {
            return Err(ClientError::Closed);
        }
        Ok(ServiceAnswers { query })
    }
}

impl ServiceAnswers {
    /// Repeats the question to the replicas that have not answered. An answer that is still on its way counts too.
    pub async fn repeat(&self) {
        self.query.repeat().await;
    }

    /// Tells the replicas that the question need not wait any longer.
    #[doc(hidden)]
    pub fn withdraw(&self) {
        self.query.withdraw();
    }

    /// The next answer, at most one per replica. `None` once all have answered, or the epoch has changed.
    pub async fn next(&mut self) -> Option<(ReplicaId, Blob)> {
        loop {
            if let (replica, ReplicaMessage::ServiceAnswer { answer, .. }) = self.query.answers.recv().await? {
                return Some((replica, answer));
            }
        }
    }

    /// Like [`next`](Self::next), but repeats the question at growing intervals while it waits.
    #[doc(hidden)]
    pub async fn next_repeating(&mut self) -> Option<(ReplicaId, Blob)> {
        loop {
            if let (replica, ReplicaMessage::ServiceAnswer { answer, .. }) = self.query.next_repeating(None).await? {
                return Some((replica, answer));
            }
        }
    }
}
