//! The state that decides whether a replica votes.

use super::alarm::Alarm;
use super::effects::{Event, Output};
use super::members::Members;
use super::record::Record;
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
    /// Whether a change has removed this replica's key (R22).
    pub is_retired: bool,
}

impl VotingState {
    /// The reason why this replica does not vote, or `None` if it votes.
    pub fn non_voting_reason(&self, members: &Members) -> Option<NonVotingReason> {
        // Its votes would follow the rules of an earlier version. The executor stops the replica with an explanation (R22).
        if !members.is_protocol_known() {
            return Some(NonVotingReason::Learner);
        }
        match self.halted {
            _ if self.learner || self.is_retired => Some(NonVotingReason::Learner),
            Some(alarm) if self.repair == Repair::None => Some(NonVotingReason::Halted(alarm)),
            Some(alarm) => Some(NonVotingReason::Repairing(alarm)),
            None => self.is_recovering(members).then_some(NonVotingReason::Recovering),
        }
    }

    /// Whether fewer than a quorum, counting this replica, have reported its earlier votes.
    pub fn is_recovering(&self, members: &Members) -> bool {
        let answered = self.recovery.as_ref().map(|recovery| recovery.answered.len().saturating_add(1));
        answered.is_some_and(|answered| answered < members.quorum())
    }

    /// Whether the local state is untrustworthy. Nothing more is executed on it, and no batches are accepted.
    pub fn has_diverged(&self) -> bool {
        self.halted.is_some_and(Alarm::is_repairable) && !matches!(self.repair, Repair::Installed(_))
    }

    /// Stops voting, so that this replica neither contradicts its earlier votes nor spreads a wrong state. An alarm that cannot
    /// be repaired replaces one that can.
    pub fn halt(&mut self, alarm: Alarm, output: &mut Output) {
        let is_stronger = self.halted.is_none_or(|known| known.is_repairable() && !alarm.is_repairable());
        // The state installed by a repair has failed too, before it became durable.
        let repair_failed = matches!(self.repair, Repair::Installed(_));
        if is_stronger || repair_failed {
            self.halted = Some(alarm);
            self.repair = Repair::None;
            output.record(Record::Halted(alarm));
            output.report(Event::Alarm(alarm));
        }
    }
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
