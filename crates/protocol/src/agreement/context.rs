//! The state that every handler reads: the replica's identity, view and voting status, and the time.

use super::config::Config;
use super::epoch::state::Retirement;
use super::liveness::local_delays::LocalDelays;
use super::members::Members;
use super::rules::voter::Voter;
use super::voting::{NonVotingReason, VotingState};
use crate::{Bandwidth, Now};
use pbft_message::{Chain, Parameters, ReplicaId, View};
use std::time::Duration;

/// A request of this size or more is relayed as an offer. Up to (n - 1)² relays would cost far more than its proposal.
pub(super) const OFFERED_REQUEST_BYTES: usize = 1 << 10;

/// The part of a replica's state that all handlers read. The driver sets the time and the bandwidth. Only view
/// changes, liveness, recovery and epochs change the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Context {
    pub config: Config,
    pub bandwidth: Bandwidth,
    pub now: Now,
    pub members: Members,
    pub voter: Voter,
    /// The total number of view changes that this replica has started, other than by rotation.
    pub view_change_count: u64,
    /// The number of times that the pacemaker has doubled the timeout (R10).
    pub doublings: u32,
    /// The time at which this replica last sent PACE.
    pub paced_at: Duration,
    pub local_delays: LocalDelays,
    pub voting: VotingState,
    /// Set once a change has removed this replica's key (R22).
    pub retirement: Option<Retirement>,
}

impl Context {
    /// The context in the first view of the configured epoch.
    pub fn new(config: Config, voter: Voter, now: Now) -> Self {
        Self {
            members: Members::of(&config.authenticator),
            config,
            bandwidth: Bandwidth::default(),
            now,
            voter,
            view_change_count: 0,
            doublings: 0,
            paced_at: Duration::ZERO,
            local_delays: LocalDelays::default(),
            voting: VotingState::default(),
            retirement: None,
        }
    }

    pub fn id(&self) -> ReplicaId {
        self.voter.id()
    }

    pub const fn view(&self) -> View {
        self.voter.view()
    }

    pub const fn is_active(&self) -> bool {
        self.voter.is_active()
    }

    pub fn primary(&self) -> ReplicaId {
        self.members.primary(self.view())
    }

    pub fn is_primary(&self) -> bool {
        self.primary() == self.id()
    }

    pub fn is_active_primary(&self) -> bool {
        self.is_active() && self.is_primary()
    }

    pub const fn members(&self) -> &Members {
        &self.members
    }

    pub fn parameters(&self) -> &Parameters {
        &self.members.parameters
    }

    pub const fn has_fast_path(&self) -> bool {
        self.members.has_fast_path()
    }

    /// The hand-offs that lead to this replica's epoch.
    pub const fn chain(&self) -> &Chain {
        self.config.authenticator.chain()
    }

    pub fn non_voting_reason(&self) -> Option<NonVotingReason> {
        self.voting.non_voting_reason(&self.members)
    }

    pub fn is_voting(&self) -> bool {
        self.non_voting_reason().is_none()
    }

    pub fn is_recovering(&self) -> bool {
        self.voting.is_recovering(&self.members)
    }

    pub fn has_diverged(&self) -> bool {
        self.voting.has_diverged()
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
        let others = self.members().replica_count().saturating_sub(1);
        let time = self.transmission_time(bytes.saturating_mul(others)).saturating_sub(self.config.timing.status);
        time.min(self.timeout().checked_div(2).unwrap_or_default()).max(self.overload_pause())
    }

    /// The minimum interval between two answers to the same peer.
    pub fn answer_gap(&self) -> Duration {
        self.config.timing.status.checked_div(4).unwrap_or_default()
    }
}
