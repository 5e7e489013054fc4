//! A vote whose signature has not been checked yet (R33).
//!
//! The core verifies such a vote itself, because only it knows whether the vote is still needed. Until then, the vote cannot enter
//! a certificate.

use pbft_crypto::Digest;
use pbft_message::{Message, Statement, StatementKey};

/// A PREPARE or a COMMIT as it arrived, for [`Replica::handle_vote`](crate::agreement::Replica::handle_vote).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnverifiedVote {
    pub(crate) message: Box<Message>,
    pub(crate) statement: Statement,
    pub(crate) digest: Digest,
}

impl UnverifiedVote {
    /// The vote in a message, or `None` if it is neither a PREPARE nor a COMMIT.
    pub fn of(message: &Message) -> Option<Self> {
        let (statement, digest) = match message {
            Message::Prepare { prepare, .. } => (Statement::Prepare(prepare.clone()), prepare.digest),
            Message::Commit(commit) => (Statement::Commit(commit.clone()), commit.digest),
            _ => return None,
        };
        Some(Self { message: Box::new(message.clone()), statement, digest })
    }

    /// The signer, kind, view and sequence number that the vote claims.
    pub fn key(&self) -> StatementKey {
        self.statement.key()
    }
}
