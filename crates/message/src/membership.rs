//! Operations with which operators add, revoke and list clients and rotate their keys (R8).

use crate::codec::{self, DecodeError};
use crate::{ClientEntry, ClientId};
use pbft_crypto::PublicKey;
use serde::{Deserialize, Serialize};

/// A client's permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientRole {
    /// Only operations that the service classifies as reads.
    Read,
    /// All operations.
    Write,
}

/// The authorisation status of a key in the client table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientStatus {
    /// An authorised client.
    Client {
        /// Authenticates its connections.
        transport_key: PublicKey,
        /// The client's permissions.
        role: ClientRole,
    },
    /// An operator. It sends [`MembershipOperation`]s instead of service operations.
    Operator {
        /// Authenticates its connections.
        transport_key: PublicKey,
    },
    /// A former client. It cannot be added again, or its old requests could run a second time.
    Revoked,
}

impl ClientStatus {
    /// The key that authenticates its connections. `None` once revoked.
    pub const fn transport_key(&self) -> Option<PublicKey> {
        match self {
            Self::Client { transport_key, .. } | Self::Operator { transport_key } => Some(*transport_key),
            Self::Revoked => None,
        }
    }
}

/// An operation in an operator's request, or in the [`ClientEdits`](crate::ClientEdits) that several operators sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipOperation {
    /// Authorises a client, from the next request on.
    Add {
        /// The client's keys.
        client: ClientEntry,
        /// The client's permissions.
        role: ClientRole,
    },
    /// Revokes a client, from the next request on. If the threshold is above 1, the operators can undo that together (R8).
    Revoke {
        /// The client to revoke.
        client: ClientId,
    },
    /// Lists one page of the client table.
    List {
        /// The last client of the previous page, or `None` for the first page.
        after: Option<ClientId>,
    },
    /// Replaces the transport key of a client, or the sender's own, from the next request on. Its request history is kept.
    Rotate {
        /// The client's id and its new transport key.
        client: ClientEntry,
    },
}

/// The result of a [`MembershipOperation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipResult {
    /// The operation succeeded.
    Done,
    /// One page of the client table.
    Clients {
        /// Ids and statuses, in table order.
        clients: Vec<(ClientId, ClientStatus)>,
        /// Whether another page follows.
        more: bool,
    },
    /// The operation had no effect.
    Refused(MembershipError),
}

/// The reason why a [`MembershipOperation`] was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MembershipError {
    /// The bytes do not decode as a membership operation.
    #[error("the request is not a valid membership operation")]
    Malformed,
    /// A key is invalid (R20).
    #[error("key {0} is not a usable Ed25519 public key")]
    BadKey(PublicKey),
    /// A key is already in use.
    #[error("key {0} already belongs to another client, an operator or a replica")]
    KeyInUse(PublicKey),
    /// The client is already in the table.
    #[error("client {0} is already authorised")]
    AlreadyAuthorised(ClientId),
    /// The client was revoked.
    #[error("client {0} was revoked: its owner must make new keys (pbft keygen), unless pbft client list shows it as suspended")]
    Revoked(ClientId),
    /// There is no such client.
    #[error("there is no client {0}")]
    Unknown(ClientId),
    /// The target is an operator, and only a change of configuration removes or replaces those.
    #[error("{0} is an operator: propose to remove or replace it with pbft operator remove and pbft operator add")]
    IsOperator(ClientId),
    /// The table is full; revoked clients count too.
    #[error("the table of clients is full: max_clients is {maximum}, and revoked clients count too")]
    TooManyClients {
        /// The maximum number of entries.
        maximum: u64,
    },
    /// The threshold is above 1, so only [`ClientEdits`](crate::ClientEdits) can add or re-key a client.
    #[error(
        "one operator alone cannot add or re-key a client of this cluster: repeat the command with --post, so that the others can approve"
    )]
    NeedsApprovals,
}

impl MembershipOperation {
    /// The canonical encoding, to be sent in a request.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Decodes an operation from its canonical encoding.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}

impl MembershipResult {
    /// The canonical encoding.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Decodes a result from its canonical encoding.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}
