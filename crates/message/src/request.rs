//! Client requests.

use crate::{Blobs, ClientId, Timestamp};
use serde::{Deserialize, Serialize};

/// An ordered list of operations under one client signature (R2). The operations run consecutively, with no others in between. Only
/// the service interprets them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The client.
    pub client: ClientId,
    /// A number that increases with each request of the client.
    pub timestamp: Timestamp,
    /// At least one operation.
    pub operations: Blobs,
}
