//! Proposals that operators post at the replicas, so that they need not exchange files (R36).
//!
//! Postings are not ordered, and give nobody any power: a change still takes effect only with k operators' signatures.

pub(crate) mod board;
#[cfg(test)]
mod tests;

use crate::{Approval, Change, ChangeError, ClientEdits, Configuration, PolicyChange, codec};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The postings of all operators together fit into one answer.
const MAX_TOTAL_BYTES: usize = 2 << 20;

/// The change that a posting proposes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PostedChange {
    /// A change of the members or settings.
    Configuration(Change),
    /// A change of the policy, or of the clients of a cluster that has none.
    Policy(PolicyChange),
}

impl PostedChange {
    /// The digest that operators approve. It is also the proposal's id.
    pub fn digest(&self) -> Digest {
        match self {
            Self::Configuration(change) => change.digest(),
            Self::Policy(change) => change.digest(),
        }
    }

    /// The digest of the configuration whose operators must sign.
    pub const fn configuration(&self) -> Digest {
        match self {
            Self::Configuration(change) => change.configuration,
            Self::Policy(change) => change.configuration,
        }
    }

    /// The revision of the policy for which the change was written, if it depends on the policy.
    pub fn policy_revision(&self) -> Option<u64> {
        match self {
            Self::Configuration(change) => change.amendment.organisation().map(|change| change.policy_revision),
            Self::Policy(change) => Some(change.revision),
        }
    }

    /// The edits of the clients, if the change has any.
    pub fn client_edits(&self) -> Option<ClientEdits> {
        if let Self::Policy(change) = self { ClientEdits::within(change) } else { None }
    }

    /// Whether the change is stale once the cluster has reached these revisions.
    pub fn is_stale_at(&self, reached: Revisions) -> bool {
        self.policy_revision().is_some_and(|own| own < reached.policy)
            || self.client_edits().is_some_and(|edits| edits.revision < reached.clients)
    }
}

/// The numbers of the changes so far that do not end an epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revisions {
    /// The revision of the service's policy, or 0 if it has none.
    pub policy: u64,
    /// The number of [`ClientEdits`] that have been applied.
    pub clients: u64,
}

/// The reason why an operator cannot withdraw its approval of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WithdrawalError {
    /// The change has been executed, or is stale.
    #[error("it is too late to withdraw: the proposal has taken effect, or another change came first; see pbft register")]
    TooLate,
    /// The operator has reached the limit on withdrawals.
    #[error("this operator has withdrawn from too many proposals: make another change first, after which they are all stale")]
    TooMany,
}

/// One operator's statement about a change. It replaces that operator's earlier posting of the same change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Posting {
    /// The change.
    pub change: PostedChange,
    /// The operator's approval, and any that were made offline. A posting without approvals is a withdrawal.
    pub approvals: Vec<Approval>,
    /// The operator's clock, in microseconds since 1970.
    pub time: u64,
    /// The operator's signature on the other fields.
    pub author: Approval,
}

impl Posting {
    /// The time after which a posting expires.
    const LIFETIME: Duration = Duration::from_hours(7 * 24);
    /// The most postings of one operator.
    const MAX_PER_OPERATOR: usize = 16;

    /// Creates a posting, which `sign` signs.
    pub fn new<E>(
        change: PostedChange,
        approvals: Vec<Approval>,
        time: u64,
        sign: impl FnOnce(&Digest) -> Result<Approval, E>,
    ) -> Result<Self, E> {
        let author = sign(&signed_digest(change.digest(), &approvals, time))?;
        Ok(Self { change, approvals, time, author })
    }

    /// The most bytes of one operator's postings.
    pub fn max_bytes(configuration: &Configuration) -> usize {
        let members = configuration.amended();
        let share = MAX_TOTAL_BYTES.checked_div(members.operators.len()).unwrap_or(0);
        share.min(members.parameters.max_request_bytes)
    }

    /// The end of its lifetime, in microseconds since 1970.
    pub const fn expiry(&self) -> u64 {
        self.time.saturating_add(Self::LIFETIME.as_micros() as u64)
    }

    fn is_authentic(&self, configuration: &Configuration) -> bool {
        let id = self.change.digest();
        if !configuration.is_operator(self.author.operator) || !self.author.is_for(&signed_digest(id, &self.approvals, self.time)) {
            return false;
        }
        matches!(configuration.check_approvals(&id, &self.approvals), Ok(()) | Err(ChangeError::TooFewSignatures { .. }))
    }
}

fn signed_digest(change: Digest, approvals: &[Approval], time: u64) -> Digest {
    Digest::of("pbft posting", &[&codec::encode(&(change, approvals, time))])
}
