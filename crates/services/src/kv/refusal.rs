//! The refusals that travel as text, and their released bytes.
//!
//! The error types that released programs decode describe a limit in words, and later refusals borrowed that form. Results are
//! cached in the replicated state, so these words are hashed into checkpoints. **Never change them**: old and new builds would
//! diverge during an upgrade.

use super::command::Denial;

/// The cause of a [`StoreError::TooLarge`](super::StoreError::TooLarge) or a [`KvError::TooLarge`](super::KvError::TooLarge).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// A key is too long.
    KeyLength,
    /// A value is too long.
    ValueLength,
    /// An operation's result is too large.
    ResultSize,
    /// An operation's transaction has too many comparisons.
    Comparisons,
    /// A branch of an operation's transaction has too many steps.
    BranchSteps,
    /// A command's transaction has too many conditions and actions.
    TransactionParts,
    /// A page of an import has too many keys.
    ImportKeys,
    /// A bucket of store version 1 is full.
    BucketSize,
    /// The buckets of store version 2 are full.
    AverageBucketSize,
    /// An operation would exceed the store's quota.
    StoreFull,
    /// An operation would exceed its account's quota.
    AccountFull,
    /// A command or operation needs too much work.
    Work,
    /// A command needs too much work at the prices of store version 2.
    Version2Work,
    /// An operation is costly, and other costly ones have just run.
    Busy,
    /// The store has too many leases.
    Leases,
    /// The account has too many leases.
    AccountLeases,
    /// A lease has too many keys.
    LeaseKeys,
    /// Deleting a lease's keys would need too much work.
    LeaseWork,
    /// The account has too many pending joint writes.
    JointWrites,
    /// The account's pending joint writes are too large.
    JointWritesSize,
    /// A user's name is too long.
    UserNameLength,
    /// A role's name is too long.
    RoleNameLength,
    /// A user has too many roles.
    UserRoles,
    /// The account's users and roles are too large.
    UsersSize,
    /// The store remembers too many ranges that the account has purged.
    PurgedRanges,
    /// The sender lacks a right.
    Denied(Denial),
}

/// Defines both directions from one table. The compiler then checks that each refusal has a text, and that no two share one.
macro_rules! released_texts {
    ($($refusal:ident $(($denial:ident))? => $text:literal,)*) => {
        impl Refusal {
            #[cfg(test)]
            pub(super) const ALL: &[Self] = &[$(Self::$refusal $((Denial::$denial))?),*];

            pub(super) const fn text(self) -> &'static str {
                match self {
                    $(Self::$refusal $((Denial::$denial))? => $text,)*
                }
            }

            pub(super) fn from_text(text: &str) -> Option<Self> {
                match text {
                    $($text => Some(Self::$refusal $((Denial::$denial))?),)*
                    _ => None,
                }
            }
        }
    };
}

released_texts! {
    KeyLength => "the key's length in bytes",
    ValueLength => "the value's length in bytes",
    ResultSize => "the result's size in bytes",
    Comparisons => "the number of comparisons in a transaction",
    BranchSteps => "the number of steps in a branch of a transaction",
    TransactionParts => "the number of conditions and actions in a transaction",
    ImportKeys => "the number of keys in a page of an import",
    BucketSize => "the size in bytes of all entries in one bucket",
    AverageBucketSize => "the average size in bytes of a bucket",
    StoreFull => "the store is full; delete keys, or have the operators run `pbft change quota`. The store's size in bytes",
    AccountFull => "the account is full; delete keys, or have the operators run `pbft account quota`. Its size in bytes",
    Work => "the command reads or changes too much: split it, or narrow its ranges. Its work",
    Version2Work => "the work of one command (1 per key counted, 33 per key read, 129 per key deleted)",
    Busy => "other large operations keep the store busy: try again. Until then, the work of an operation",
    Leases => "the number of leases",
    AccountLeases => "the account has too many leases and pending joint writes: end one, or have the operators run \
        `pbft account quota --leases`. Their number",
    LeaseKeys => "the number of keys of one lease",
    LeaseWork => "the lease has too many or too long keys: use more leases. The work of deleting them",
    JointWrites => "the number of an account's pending joint writes",
    JointWritesSize => "the size in bytes of an account's pending joint writes",
    UserNameLength => "the length in bytes of a user's name",
    RoleNameLength => "the length in bytes of a role's name",
    UserRoles => "the number of a user's roles",
    UsersSize => "the size in bytes of an account's users and roles",
    PurgedRanges => "the account has purged too many separate ranges: purge a prefix that includes earlier ones. Their size in bytes",
    Denied(Account) => "permission denied: this client's account has no such right; see `pbft account show`. \
        The number of such requests",
    Denied(User) => "permission denied: the user's roles do not allow this; see `etcdctl user get`. The number of such requests",
    Denied(NoLogin) => "permission denied: the account has enabled authentication; log in at a gateway, or use a key that is \
        bound to a user. The number of such requests",
    Denied(StaleLogin) => "permission denied: the login has ended; log in again. The number of such requests",
    Denied(Guarded) => "permission denied: several accounts must approve a change of these keys; see `pbft joint propose`. \
        The number of such requests",
    Denied(Lease) => "permission denied: only its own account may use a lease or withdraw a joint write, which cannot be \
        renewed. The number of such requests",
    Denied(Sealed) => "permission denied: the key is in a sealed range, whose values are encrypted and cannot be compared. This \
        value was not sealed with the range's secret, and the replicas have seen it; use a newer client that holds the secret. The \
        number of such requests",
    Denied(Program) => "permission denied: these keys are a program's state, which only its calls change. The number of such requests",
    Denied(NotMigrated) => "permission denied: the program's state is not in the store. The number of such requests",
    Denied(NotLoaded) => "permission denied: the cluster lacks the state from which it starts. The number of such requests",
}

/// A refusal with the value of its limit. It converts to the error of a command or of an operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exceeded {
    pub refusal: Refusal,
    pub maximum: u64,
}

impl Refusal {
    pub(super) const fn above(self, maximum: u64) -> Exceeded {
        Exceeded { refusal: self, maximum }
    }

    /// Refuses a `value` above `maximum`.
    pub(super) const fn check(self, value: usize, maximum: usize) -> Result<(), Exceeded> {
        if value <= maximum { Ok(()) } else { Err(self.above(maximum as u64)) }
    }
}
