//! The state that every handler reads: the replica's identity, view and voting status, and the time.

use super::alarm::Alarm;
use super::config::Config;
use super::epoch::state::Retirement;
use super::liveness::backoff::Backoff;
use super::liveness::local_delays::LocalDelays;
use super::recovery::state::{NonVotingReason, Repair, VotingState};
use super::view_change::hold::Hold;
use crate::{Bandwidth, Now};
use pbft_message::{Chain, Genesis, NEWEST_PROTOCOL, ReplicaId, Signer, View};
use std::time::Duration;

/// A request of this size or more is relayed as an offer. Up to (n - 1)² relays would cost far more than its proposal.
pub(super) const OFFERED_REQUEST_BYTES: usize = 1 << 10;

/// The part of a replica's state that all handlers read. The driver sets the time and the bandwidth. Only view
/// changes, liveness, recovery and epochs change the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Context {
    pub config: Config,
    pub bandwidth: Bandwidth,
    pub signer: Signer,
    pub now: Now,
    pub view: View,
    /// Whether `view` has been entered: by a new-view, or because it is the first of the epoch.
    pub active: bool,
    pub backoff: Backoff,
    pub local_delays: LocalDelays,
    /// Set if this replica declines to lead (R10).
    pub resigns_after: Option<Hold>,
    pub voting: VotingState,
    /// Set once a change has removed this replica's key (R22).
    pub retirement: Option<Retirement>,
}

impl Context {
    /// The context in the first view of the configured epoch.
    pub fn new(config: Config, signer: Signer, now: Now) -> Self {
        Self {
            view: config.authenticator.chain().first_view(),
            config,
            bandwidth: Bandwidth::default(),
            signer,
            now,
            active: true,
            backoff: Backoff::new(now.monotonic),
            local_delays: LocalDelays::default(),
            resigns_after: None,
            voting: VotingState::default(),
            retirement: None,
        }
    }

    pub fn id(&self) -> ReplicaId {
        self.signer.replica()
    }

    pub fn primary(&self) -> ReplicaId {
        self.config.genesis().primary(self.view)
    }

    pub fn is_primary(&self) -> bool {
        self.primary() == self.id()
    }

    pub fn is_active_primary(&self) -> bool {
        self.active && self.is_primary()
    }

    pub fn genesis(&self) -> &Genesis {
        self.config.genesis()
    }

    pub fn has_fast_path(&self) -> bool {
        self.chain().head().has_fast_path()
    }

    /// The hand-offs that lead to this replica's epoch.
    pub const fn chain(&self) -> &Chain {
        self.config.authenticator.chain()
    }

    /// The reason why this replica does not vote, or `None` if it votes.
    pub fn non_voting_reason(&self) -> Option<NonVotingReason> {
        // Its votes would follow the rules of an earlier version. The executor stops the replica with an explanation (R22).
        if self.chain().head().protocol_version() > NEWEST_PROTOCOL {
            return Some(NonVotingReason::Learner);
        }
        match self.voting.halted {
            _ if self.voting.learner || self.retirement.is_some() => Some(NonVotingReason::Learner),
            Some(alarm) if self.voting.repair == Repair::None => Some(NonVotingReason::Halted(alarm)),
            Some(alarm) => Some(NonVotingReason::Repairing(alarm)),
            None => self.is_recovering().then_some(NonVotingReason::Recovering),
        }
    }

    pub fn is_voting(&self) -> bool {
        self.non_voting_reason().is_none()
    }

    /// Whether fewer than a quorum, counting this replica, have reported its earlier votes.
    pub fn is_recovering(&self) -> bool {
        let answered = self.voting.recovery.as_ref().map(|recovery| recovery.answered.len().saturating_add(1));
        answered.is_some_and(|answered| answered < self.genesis().quorum())
    }

    /// Whether the local state is untrustworthy. Nothing more is executed on it, and no batches are accepted.
    pub fn has_diverged(&self) -> bool {
        self.voting.halted.is_some_and(Alarm::is_repairable) && !matches!(self.voting.repair, Repair::Installed(_))
    }

    pub fn transmission_time(&self, bytes: usize) -> Duration {
        self.bandwidth.transmission_time(bytes)
    }

    /// The time that a peer has to deliver `bytes`: a quarter of the base timeout for the round trip, and their transmission time.
    pub fn delivery_time(&self, bytes: usize) -> Duration {
        self.config.timing.base_timeout.checked_div(4).unwrap_or_default().saturating_add(self.transmission_time(bytes))
    }

    /// The extra delay before retransmitting a view-change or a new-view: the time for all peers to send `bytes` to one replica, less a
    /// status period. It is at least the overload pause, and at most half the timeout. Earlier copies would congest a large cluster so
    /// much that it never enters a view (R23).
    pub fn retransmit_pause(&self, bytes: usize) -> Duration {
        let others = self.genesis().replica_count().saturating_sub(1);
        let time = self.transmission_time(bytes.saturating_mul(others)).saturating_sub(self.config.timing.status);
        time.min(self.timeout().checked_div(2).unwrap_or_default()).max(self.overload_pause())
    }

    /// The minimum interval between two answers to the same peer.
    pub fn answer_gap(&self) -> Duration {
        self.config.timing.status.checked_div(4).unwrap_or_default()
    }
}
