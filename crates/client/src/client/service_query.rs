//! Questions that each replica's service answers without ordering (R26).

use super::Client;
use crate::ClientError;
use pbft_message::{Blob, ClientMessage, ReplicaId, ReplicaMessage};
use tokio::sync::mpsc;

/// The replicas' answers to one question, as they arrive. Each is only its sender's claim.
pub struct ServiceAnswers(mpsc::Receiver<(ReplicaId, ReplicaMessage)>);

impl Client {
    /// Sends a question to the service of every replica. A replica may answer late or never, so apply a timeout and ask again.
    pub async fn query_service(&self, question: Vec<u8>) -> Result<ServiceAnswers, ClientError> {
        let answers = self.query_all(|query| ClientMessage::ServiceQuery { query, question: Blob::from(question) }).await;
        if self.commands.is_closed() { Err(ClientError::Closed) } else { Ok(ServiceAnswers(answers)) }
    }
}

impl ServiceAnswers {
    /// The next answer, at most one per replica. `None` once all have answered, or the epoch has changed.
    pub async fn next(&mut self) -> Option<(ReplicaId, Blob)> {
        loop {
            if let (replica, ReplicaMessage::ServiceAnswer { answer, .. }) = self.0.recv().await? {
                return Some((replica, answer));
            }
        }
    }
}
