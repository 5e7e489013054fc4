//! Questions that each replica's service answers without ordering (R26).

use super::Client;
use crate::ClientError;
use crate::driver::Command;
use pbft_message::{Blob, ClientMessage, ReplicaId, ReplicaMessage};
use tokio::sync::mpsc;

/// The replicas' answers to one question, as they arrive. Each is only its sender's claim.
pub struct ServiceAnswers {
    query: u64,
    answers: mpsc::Receiver<(ReplicaId, ReplicaMessage)>,
    commands: mpsc::WeakSender<Command>,
}

impl Client {
    /// Sends a question to the service of every replica. A replica may answer late or drop it, so [repeat](ServiceAnswers::repeat)
    /// it or apply a timeout.
    pub async fn query_service(&self, question: Vec<u8>) -> Result<ServiceAnswers, ClientError> {
        let (query, answers) = self.query_all(|query| ClientMessage::ServiceQuery { query, question: Blob::from(question) }).await;
        if self.commands.is_closed() {
            return Err(ClientError::Closed);
        }
        Ok(ServiceAnswers { query, answers, commands: self.commands.downgrade() })
    }
}

impl ServiceAnswers {
    /// Asks the replicas that have not answered again. An answer that is still on its way counts too.
    pub async fn repeat(&self) {
        if let Some(commands) = self.commands.upgrade() {
            let _ = commands.send(Command::Repeat(self.query)).await;
        }
    }

    /// Tells the replicas that the question need not wait any longer.
    #[doc(hidden)]
    pub fn withdraw(&self) {
        if let Some(commands) = self.commands.upgrade() {
            let _ = commands.try_send(Command::Withdraw(self.query));
        }
    }

    /// The next answer, at most one per replica. `None` once all have answered, or the epoch has changed.
    pub async fn next(&mut self) -> Option<(ReplicaId, Blob)> {
        loop {
            if let (replica, ReplicaMessage::ServiceAnswer { answer, .. }) = self.answers.recv().await? {
                return Some((replica, answer));
            }
        }
    }
}
