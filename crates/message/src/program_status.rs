//! A replica's own account of its program, for `pbft status` and `pbft doctor`. None of it is replicated state.

use crate::round::Failure;
use crate::{ClientId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The service query for a [`ProgramStatus`].
pub const PROGRAM_QUESTION: &[u8] = b"\xffpbft program 1";

/// The state of one replica's program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramStatus {
    /// The highest version that the program implements, once it has started.
    pub version: Option<u32>,
    /// The build that the program has named.
    pub build: Option<String>,
    /// The time limit of a call in milliseconds, or `None` if the cluster has not migrated to rounds.
    pub call_millis: Option<u64>,
    /// The version of the service that the state has, or `None` while the cluster lacks its first state or has not migrated.
    pub state_version: Option<u32>,
    /// The latest incidents, oldest first.
    pub incidents: Vec<Incident>,
}

/// The reason why a replica cannot run rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProgramObstacle {
    /// The program has not said hello yet.
    #[error("its program is starting")]
    Starting,
    /// The last attempt to start the program failed.
    #[error("its program does not start: see the event program_failed in its log")]
    DoesNotStart,
    /// The program lacks the version that is in effect.
    #[error(
        "its program has version {implemented}, but the cluster runs version {needed}: install the new one, and restart the replica"
    )]
    TooOld {
        /// The highest version that the program implements.
        implemented: u32,
        /// The version in effect.
        needed: u32,
    },
}

/// A round whose call was refused for a failure of the program, or for which replicas reported different outcomes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The round's number.
    pub round: u64,
    /// The round's time, in microseconds since 1970.
    pub time: u64,
    /// The first few callers, as far as the asker may know them.
    pub callers: Vec<ClientId>,
    /// Whether the round's only call was refused.
    pub is_refused: bool,
    /// The reports in the log, and this replica's own outcome.
    pub claims: Vec<(ReplicaId, Claim)>,
}

/// A replica's result of a round. It holds no digest, against which a guess of the outcome could be tested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claim {
    /// The outcome that took effect.
    Confirmed,
    /// Another outcome. Equal ones have the same number.
    Other(u32),
    /// No outcome.
    Failed(Failure),
}

impl fmt::Display for Claim {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Confirmed => formatter.write_str("the confirmed outcome"),
            Self::Other(number) => write!(formatter, "unconfirmed outcome {number}"),
            Self::Failed(Failure::TooSlow) => formatter.write_str("too slow"),
            Self::Failed(Failure::TooMuchMemory) => formatter.write_str("too much memory"),
            Self::Failed(Failure::Crashed) => formatter.write_str("crashed"),
        }
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let callers = match &self.callers[..] {
            [] => "another client or a timer".to_owned(),
            callers => callers.iter().map(|caller| format!("client {caller}")).collect::<Vec<_>>().join(", "),
        };
        if self.is_refused {
            write!(formatter, "round {} refused a call of {callers}", self.round)?;
        } else {
            write!(formatter, "the replicas differ on round {}, with calls of {callers}", self.round)?;
        }
        let claims: Vec<String> = self.claims.iter().map(|(replica, claim)| format!("replica {replica}: {claim}")).collect();
        write!(formatter, " ({})", claims.join("; "))
    }
}
