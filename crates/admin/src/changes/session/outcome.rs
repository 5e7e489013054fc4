//! The result of proposing, approving or submitting a change.

use crate::ceremony::Names;
use crate::changes::error::Error;
use crate::changes::explain::describe::Description;
use crate::changes::proposal::format::Subject;
use pbft_crypto::Digest;
use pbft_message::{Chain, Change};
use serde::Serialize;
use std::path::PathBuf;

/// The result of proposing, approving or submitting a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The stage that the change has reached.
    pub state: State,
    /// The epoch or revision that the change starts.
    pub version: Version,
    /// The cluster's threshold.
    pub signatures_required: u32,
    /// The effects and warnings, with the organisations' names.
    pub description: Description,
    /// The change of the configuration, if this call made it.
    pub made: Option<Change>,
}

/// The stage that a change has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It is in this file, and needs signatures.
    Written(PathBuf),
    /// It is posted, and needs more approvals.
    Posted(Posted),
    /// It has just taken effect.
    Applied,
    /// It had taken effect before.
    AlreadyDone,
}

/// A posted change that needs more approvals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Posted {
    /// The proposal's id.
    pub digest: Digest,
    /// The number of its approvals.
    pub signatures: usize,
}

/// The number that a change advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Version {
    /// The configuration's epoch.
    Epoch(u64),
    /// The policy's revision.
    Revision(u64),
    /// The number of approved changes of the clients, in a cluster without a policy.
    ClientRevision(u64),
}

impl Outcome {
    /// The outcome of a change to the newest epoch of `chain`.
    pub(super) fn of_change(state: State, description: Description, chain: &Chain, names: &Names) -> Self {
        Self {
            state,
            version: Version::Epoch(chain.epoch().0.saturating_add(1)),
            signatures_required: chain.head().threshold(),
            description: description.named(&names.following(chain)),
            made: None,
        }
    }

    /// The outcome of a call that repeats `change`.
    pub(super) fn of_repeat(change: Change, chain: &Chain, names: &Names) -> Result<Self, Error> {
        let before = chain.up_to(change.epoch).unwrap_or_else(|| chain.clone());
        let description = Description { warnings: Vec::new(), ..Description::of(&Subject::Change(change), &before)? };
        Ok(Self::of_change(State::AlreadyDone, description, &before, names))
    }

    /// The outcome of a change that makes this revision of the policy.
    pub(super) fn of_policy(state: State, description: Description, revision: u64, chain: &Chain, names: &Names) -> Self {
        Self {
            state,
            version: Version::Revision(revision),
            signatures_required: chain.head().threshold(),
            description: description.named(names),
            made: None,
        }
    }

    /// The outcome of a change that makes this revision of the clients.
    pub(super) fn of_clients(state: State, description: Description, revision: u64, chain: &Chain, names: &Names) -> Self {
        Self { version: Version::ClientRevision(revision), ..Self::of_policy(state, description, 0, chain, names) }
    }
}
