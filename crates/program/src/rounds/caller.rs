//! The parties that share a program's time.

use pbft_message::ClientId;
use pbft_services::kv::program::Origin;
use serde::{Deserialize, Serialize};

/// The unit of fairness: an account, a client that has none, or all timers together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Caller {
    Account(u8),
    Client(ClientId),
    Timers,
}

impl Caller {
    /// The origin of a call that one of its clients has sent.
    pub const fn origin(self, client: ClientId, user: Option<&str>) -> Origin<'_> {
        Origin { account: if let Self::Account(account) = self { account } else { 0 }, client, user }
    }
}
