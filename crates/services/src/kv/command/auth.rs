//! The commands with which an account manages its users and roles, with etcd's semantics.

use pbft_message::Blob;
use serde::{Deserialize, Serialize};

/// The name of the user that authentication requires, and of the role that has all of its account's rights.
pub const ROOT: &str = "root";

/// The user for whom a gateway sends a command. Replicas ignore it while the account's authentication is disabled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The user's name.
    pub user: String,
    /// The [generation](AuthResult::Credentials) of the password that the gateway checked, or `None` if it checked a certificate.
    pub generation: Option<u64>,
}

/// A command on the users and roles of the sender's account. Once authentication is enabled, most need the role [`ROOT`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AuthCommand {
    /// Makes every command need a user.
    Enable,
    /// Gives every client all of the account's rights again, and ends all logins.
    Disable,
    /// Reports whether authentication is enabled.
    Status,
    /// Lists the users.
    Users,
    /// Lists the roles.
    Roles,
    /// Reads or changes the user with this name.
    User(String, UserCommand),
    /// Reads or changes the role with this name.
    Role(String, RoleCommand),
    /// Looks up a user's password hash. Only a gateway key may do so, and it needs no login.
    Credentials(String),
}

/// A command on one user. A password hash means nothing to the replicas, and is empty for a user without a password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum UserCommand {
    /// Creates the user with this password hash.
    Add(Blob),
    /// Lists its roles.
    Get,
    /// Removes it.
    Delete,
    /// Replaces its password hash, and ends its logins.
    SetPassword(Blob),
    /// Gives it a role.
    Grant(String),
    /// Takes a role away.
    Revoke(String),
}

/// A command on one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RoleCommand {
    /// Creates the role.
    Add,
    /// Lists its permissions.
    Get,
    /// Removes it, also from its users.
    Delete,
    /// Adds a permission, or replaces the one for exactly the same range.
    Grant(Permission),
    /// Removes the permission for exactly this range.
    Revoke {
        /// The permission's `key`.
        key: Blob,
        /// The permission's `range_end`.
        range_end: Blob,
    },
}

/// A role's access to a range, which is written as in etcd's API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    /// The first key.
    pub key: Blob,
    /// The first key after the range. It is empty for a single key, and one zero byte for a range without an end.
    pub range_end: Blob,
    /// Whether the role may read.
    pub read: bool,
    /// Whether the role may write.
    pub write: bool,
}

/// The result of an [`AuthCommand`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AuthResult {
    /// The change took effect.
    Done,
    /// The state of authentication.
    Status {
        /// Whether it is enabled.
        is_enabled: bool,
        /// The number of changes so far.
        revision: u64,
    },
    /// Users or roles, in ascending order.
    Names(Vec<String>),
    /// A role's permissions, in the order of their keys.
    Permissions(Vec<Permission>),
    /// The data with which a gateway checks a password.
    Credentials {
        /// The password hash.
        hash: Blob,
        /// A number that changes whenever the user's logins end. No account gets the same one twice, or another's.
        generation: u64,
    },
}

/// The reason why an [`AuthCommand`] was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each message describes its variant")]
pub enum AuthError {
    #[error("authentication is not enabled")]
    NotEnabled,
    #[error("authentication needs a user named root")]
    NoRootUser,
    #[error("the user root needs the role root")]
    NoRootRole,
    #[error("the user and the role root must stay while authentication is enabled")]
    RootIsNeeded,
    #[error("the user's name is empty")]
    EmptyUser,
    #[error("the user exists already")]
    UserExists,
    #[error("there is no such user")]
    UserNotFound,
    #[error("the role's name is empty")]
    EmptyRole,
    #[error("the role exists already")]
    RoleExists,
    #[error("there is no such role")]
    RoleNotFound,
    #[error("the user does not have this role")]
    RoleNotGranted,
    #[error("the role has no permission for exactly this range")]
    PermissionNotGranted,
    #[error("the permission allows nothing: it needs a key, an end above that key, and reading or writing")]
    EmptyPermission,
}

impl AuthCommand {
    /// Whether the command changes nothing.
    pub const fn is_read(&self) -> bool {
        match self {
            Self::Status | Self::Users | Self::Roles | Self::Credentials(_) => true,
            Self::User(_, command) => matches!(command, UserCommand::Get),
            Self::Role(_, command) => matches!(command, RoleCommand::Get),
            Self::Enable | Self::Disable => false,
        }
    }
}
