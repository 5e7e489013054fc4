//! The reasons for which access control refuses a request.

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
    #[error(
        "permission denied: a value in a sealed range must be sealed with its current secret, and cannot be compared; see `pbft secret list`"
    )]
    Sealed,
    #[error("permission denied: these keys are a program's state, which only its calls change; use `pbft call`")]
    Program,
    #[error("the program's state cannot be read before the cluster has migrated; its operators can run `pbft change call-time`")]
    NotMigrated,
    #[error("the cluster lacks the state from which it starts; any client can send it with `pbft service load FILE`")]
    NotLoaded,
}
