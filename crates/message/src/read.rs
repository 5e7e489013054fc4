//! Reads that are answered without ordering (R21). Their connection authenticates them.

use crate::{Blobs, ClientId, Epoch};
use serde::{Deserialize, Serialize};

/// The size limit of a read's encoded operations, in bytes.
pub const MAX_READ_BYTES: usize = 16 << 10;

/// Read-only operations. They are independent: each is accepted or ordered on its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    /// A number that the client uses once, echoed in the answer.
    pub nonce: u64,
    /// The client whose connection this is.
    pub client: ClientId,
    /// The operations.
    pub operations: Blobs,
}

/// One replica's answer to a [`Read`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadAnswer {
    /// The read's nonce.
    pub nonce: u64,
    /// The replica's epoch.
    pub epoch: Epoch,
    /// The service's revision in the state that was read.
    pub revision: u64,
    /// The results of the first operations. The replica declines the rest.
    pub results: Blobs,
}
