//! The question with which any client learns whether another key is authorised (R26).

use crate::{ClientId, SequenceNumber, codec};
use serde::{Deserialize, Serialize};

/// Keeps the question apart from those for the service.
const PREFIX: &[u8] = b"\xffpbft client status 1";

/// Asks for a key's status in the client table. The executor answers it with an `Option<ClientStatus>`, without ordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientQuestion {
    /// The client's signing key.
    pub client: ClientId,
    /// A replica answers only once it has executed this batch, so that a slow one cannot confirm a key that is already revoked.
    pub after: SequenceNumber,
}

impl ClientQuestion {
    /// The encoding, to be sent as a service query.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &codec::encode(self)].concat()
    }

    /// Decodes a question, or returns `None` for any other bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(PREFIX)?).ok()
    }
}
