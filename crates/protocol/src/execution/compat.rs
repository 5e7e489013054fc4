//! Deprecated names, kept so that code written for earlier releases still compiles.

use super::BatchExecutor;

/// The former name of [`SnapshotVerifier`](super::SnapshotVerifier).
#[deprecated(note = "renamed to `SnapshotVerifier`")]
pub type SavedCheck = super::SnapshotVerifier;

/// The former name of [`ReplyOutcome`](super::ReplyOutcome).
#[deprecated(note = "renamed to `ReplyOutcome`")]
pub type Taken = super::ReplyOutcome;

/// Former name of [`BatchExecutor`].
#[deprecated(note = "renamed to `BatchExecutor`")]
pub type Executor<S> = BatchExecutor<S>;
