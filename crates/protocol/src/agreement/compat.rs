//! Deprecated aliases for renamed public items.

use super::evidence::MAX_EVIDENCE_PER_KIND;
use super::replica::Replica;
use super::voting::NonVotingReason;

#[deprecated(note = "renamed to `NonVotingReason`")]
pub use super::voting::NonVotingReason as Silence;

/// The old name of [`MAX_EVIDENCE_PER_KIND`].
#[deprecated(note = "renamed to `MAX_EVIDENCE_PER_KIND`")]
pub const MOST_OF_A_KIND: usize = MAX_EVIDENCE_PER_KIND;

impl Replica {
    /// The old name of [`non_voting_reason`](Self::non_voting_reason).
    #[deprecated(note = "renamed to `non_voting_reason`")]
    pub fn silence(&self) -> Option<NonVotingReason> {
        self.non_voting_reason()
    }
}
