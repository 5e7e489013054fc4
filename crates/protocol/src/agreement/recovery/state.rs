//! The state that decides whether a replica votes.

use crate::agreement::alarm::Alarm;
use pbft_message::{ReplicaId, SequenceNumber};
use std::collections::BTreeSet;

/// The reason why a replica signs no votes. It still serves its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NonVotingReason {
    /// It lost its journal or has retired (R22), and never votes under this key again (R16).
    Learner,
    /// An alarm stopped it.
    Halted(Alarm),
    /// An alarm stopped it, and a certified state is about to replace its own (R9).
    Repairing(Alarm),
    /// It has restarted, and does not yet know whether its journal holds all its votes (R16).
    Recovering,
}

impl NonVotingReason {
    /// The names of all reasons.
    pub const NAMES: [&str; 4] = ["learner", "halted", "repairing", "recovering"];

    /// The reason's machine-readable name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Halted(_) => "halted",
            Self::Repairing(_) => "repairing",
            Self::Recovering => "recovering",
        }
    }
}

/// The conditions that keep a replica from voting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VotingState {
    /// The alarm that stopped voting, permanently or until a repair.
    pub halted: Option<Alarm>,
    pub repair: Repair,
    /// Whether this replica is a learner, which never votes (R16).
    pub learner: bool,
    /// `None` if the replica started without a journal, or is a learner (R16).
    pub recovery: Option<Recovery>,
}

/// The progress of replacing a diverged state with a certified one (R9).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Repair {
    /// No repair was requested.
    #[default]
    None,
    /// The operator requested a repair.
    Asked,
    /// A certified state is installed, but not yet durable.
    Installed(SequenceNumber),
}

/// The recovery responses received since a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Recovery {
    /// The nonce that responses must echo. Responses to an earlier restart may still be in flight.
    pub asked: u64,
    pub answered: BTreeSet<ReplicaId>,
}
