//! The reasons for which access control refuses a request.
//!
//! Released programs cannot decode new errors, so a denial travels as the description of an exceeded limit. These texts are
//! therefore part of the replicated results, and must not change.

use serde::{Deserialize, Serialize};

/// The reason why a client may not do something (R28).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each message describes its variant")]
pub enum Denial {
    #[error("permission denied: this client's account has no such right; see `pbft account show`")]
    Account,
    #[error("permission denied: the user's roles do not allow this; see `etcdctl user get`")]
    User,
    #[error("permission denied: the account has enabled authentication; log in at a gateway, or use a key that is bound to a user")]
    NoLogin,
    #[error("permission denied: the login has ended; log in again")]
    StaleLogin,
    #[error("permission denied: several accounts must approve a change of these keys; see `pbft joint propose`")]
    Guarded,
    #[error("permission denied: only its own account may use a lease or withdraw a joint write, which cannot be renewed")]
    Lease,
}

impl Denial {
    /// The description of a limit of 0 that stands for this denial.
    pub(in crate::kv) fn as_limit(self) -> String {
        format!("{self}. The number of such requests")
    }

    pub(in crate::kv) fn from_limit(limit: &str) -> Option<Self> {
        let all = [Self::Account, Self::User, Self::NoLogin, Self::StaleLogin, Self::Guarded, Self::Lease];
        all.into_iter().find(|denial| denial.as_limit() == limit)
    }
}
