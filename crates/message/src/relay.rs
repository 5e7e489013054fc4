//! Queries that one replica carries between a client and another replica, which the client cannot reach (R19).

use crate::Blob;
use pbft_crypto::Signature;
use serde::{Deserialize, Serialize};

/// A client's query on its way through a relay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayedQuery {
    /// A number that the relay cannot predict. Without it, the relay could collect an answer early and present it as current.
    pub(crate) challenge: u64,
    /// An encoded `ClientMessage`. As a nested value, it would let a sender choose the decoder's depth of recursion.
    pub(crate) message: Blob,
}

/// A replica's answer on its way back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayedAnswer {
    /// An encoded `ReplicaMessage`.
    pub(crate) message: Blob,
    /// A signature by the replica's transport key, which would also authenticate the answer on a connection.
    pub(crate) signature: Signature,
}

/// The part of the way that lies between the two replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relay {
    /// From the relay.
    Query {
        /// The relay's number for the query, echoed in the answer.
        ticket: u64,
        /// The query.
        query: RelayedQuery,
    },
    /// To the relay.
    Answer {
        /// The query's ticket.
        ticket: u64,
        /// The answer.
        answer: RelayedAnswer,
    },
}

impl RelayedQuery {
    /// The size of the message in bytes.
    pub fn size(&self) -> usize {
        self.message.len()
    }
}

impl RelayedAnswer {
    /// The size of the message in bytes.
    pub fn size(&self) -> usize {
        self.message.len()
    }
}
