//! Deprecated aliases for renamed public items.

use crate::{RecoveryResponse, Statement, StatementKey};

#[deprecated(note = "renamed to `ClientStatus`")]
pub use crate::ClientStatus as Standing;

/// The former name of [`RecoveryResponse`].
#[deprecated(note = "renamed to `RecoveryResponse`")]
pub type Witness = RecoveryResponse;

/// The former name of [`StatementKey`].
#[deprecated(note = "renamed to `StatementKey`")]
pub type Place = StatementKey;

impl Statement {
    /// The former name of [`key`](Self::key).
    #[deprecated(note = "renamed to `key`")]
    pub fn place(&self) -> StatementKey {
        self.key()
    }

    /// The former name of [`same_content`](Self::same_content).
    #[deprecated(note = "renamed to `same_content`")]
    pub fn says_the_same(&self, other: &Self) -> bool {
        self.same_content(other)
    }
}
