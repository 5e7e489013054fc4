//! The author of a change.

use pbft_message::ClientId;
use serde::{Deserialize, Serialize};

/// The sender of a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The client's account at that time.
    pub account: String,
    /// The key that signed the request.
    pub client: ClientId,
    /// The user. If the client is a gateway, this is only its claim.
    pub user: Option<String>,
    /// For a joint write, the accounts that have approved it.
    pub approvers: Vec<String>,
}
