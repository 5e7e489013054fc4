//! The replica's state, grouped by concern, and its accessors.

use super::alarm::Alarm;
use super::bodies::Bodies;
use super::checkpoint::beyond::LaterCheckpoints;
use super::checkpoint::compaction::Compaction;
use super::config::Config;
use super::context::Context;
use super::effects::Output;
use super::epoch::state::Epochs;
use super::evidence::cache::EquivocationCache;
use super::liveness::pacemaker::Pacemaker;
use super::ordering::fast_path::FastPath;
use super::ordering::state::Proposer;
use super::ordering::times::StepTimes;
use super::ordering::waiting::WaitingVotes;
use super::requests::pool::RequestPool;
use super::rules::checkpoint::Checkpoints;
use super::rules::execute::Ordering;
use super::rules::log::Log;
use super::rules::view_change::ViewChanges;
use super::rules::voter::Voter;
use super::status::peer::Peers;
use super::status::state::CatchUp;
use super::timers::Timers;
use super::voting::NonVotingReason;
use crate::execution::RequestWindow;
use crate::{Bandwidth, Now};
use pbft_message::{Chain, ClientId, Evidence, SequenceNumber, StableCertificate, Verified, View};
use std::collections::{BTreeMap, BTreeSet};

/// One replica's side of the agreement protocol, as a pure state machine.
///
/// The driver
/// 1. creates it with [`new`](Self::new), or from a journal with [`recover`](Self::recover);
/// 2. passes in each input with the current time: [`handle_message`](Self::handle_message),
///    [`handle_request`](Self::handle_request), [`handle_durable`](Self::handle_durable),
///    [`handle_executed`](Self::handle_executed), [`handle_installed`](Self::handle_installed),
///    [`handle_snapshot`](Self::handle_snapshot), [`handle_peer_up`](Self::handle_peer_up),
///    [`handle_vote`](Self::handle_vote), [`handle_round_trip`](Self::handle_round_trip),
///    [`handle_stall`](Self::handle_stall);
/// 3. calls [`poll_effects`](Self::poll_effects), performs the immediate actions in order, writes the rest to the journal and
///    reports the durable position with `handle_durable`;
/// 4. calls [`handle_timeout`](Self::handle_timeout) by the deadline from [`poll_timeout`](Self::poll_timeout).
///
#[doc = include_str!("driver_example.md")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub(super) context: Context,
    pub(super) log: Log,
    pub(super) bodies: Bodies,
    pub(super) ordering: Ordering,
    pub(super) waiting_votes: WaitingVotes,
    pub(super) times: StepTimes,
    /// The proposals that were parked because the window had no room (R19).
    pub(super) beyond_window: BTreeSet<SequenceNumber>,
    pub(super) fast_path: FastPath,
    pub(super) proposer: Proposer,
    pub(super) requests: RequestPool,
    pub(super) pacemaker: Pacemaker,
    pub(super) checkpoints: Checkpoints,
    pub(super) later_checkpoints: LaterCheckpoints,
    pub(super) compaction: Compaction,
    pub(super) view_changes: ViewChanges,
    pub(super) peers: Peers,
    pub(super) catch_up: CatchUp,
    pub(super) evidence: Vec<Verified<Evidence>>,
    pub(super) equivocation_cache: EquivocationCache,
    pub(super) epochs: Epochs,
    pub(super) timers: Timers,
    pub(super) output: Output,
}

impl Replica {
    pub(super) fn empty(config: Config, voter: Voter, now: Now) -> Self {
        let context = Context::new(config, voter, now);
        let (members, chain, limits) = (context.members(), context.chain(), &context.config.limits);
        let others = members.replica_ids().filter(|replica| *replica != context.id());
        Self {
            log: Log::new(chain.start(), members.parameters.log_window),
            bodies: Bodies::default(),
            ordering: Ordering::default(),
            waiting_votes: WaitingVotes::default(),
            times: StepTimes::default(),
            beyond_window: BTreeSet::new(),
            fast_path: FastPath::default(),
            proposer: Proposer::default(),
            requests: RequestPool::new(members, limits.pending_requests, limits.pending_bytes),
            pacemaker: Pacemaker::default(),
            checkpoints: Checkpoints::starting_at(chain.start_certificate()),
            later_checkpoints: LaterCheckpoints::default(),
            compaction: Compaction::default(),
            view_changes: ViewChanges::default(),
            peers: Peers::new(others),
            catch_up: CatchUp::default(),
            evidence: Vec::new(),
            equivocation_cache: EquivocationCache::default(),
            epochs: Epochs::default(),
            timers: Timers::default(),
            output: Output::default(),
            context,
        }
    }

    /// The view that this replica is in, or is trying to enter.
    pub fn view(&self) -> View {
        self.context.view()
    }

    /// Whether this replica has entered [`view`](Self::view).
    pub fn is_active(&self) -> bool {
        self.context.is_active()
    }

    /// The low watermark h: the sequence number of the last stable checkpoint.
    pub fn low_watermark(&self) -> SequenceNumber {
        self.log.low()
    }

    /// The last sequence number that the executor reported as executed.
    pub fn executed(&self) -> SequenceNumber {
        self.ordering.executed
    }

    /// The ordered timestamps of each authorised client.
    pub fn windows(&self) -> &BTreeMap<ClientId, RequestWindow> {
        self.requests.windows()
    }

    /// The certificate of the stable checkpoint at h, or `None` at genesis.
    pub fn stable_certificate(&self) -> Option<&Verified<StableCertificate>> {
        self.checkpoints.stable()
    }

    /// The estimated size of the requests that wait for a proposal, in bytes.
    pub fn unproposed_bytes(&self) -> usize {
        self.requests.size_unproposed().1
    }

    /// The number of view changes that this replica has started, other than by rotation.
    pub fn view_change_count(&self) -> u64 {
        self.context.view_change_count
    }

    /// The evidence held against faulty replicas.
    pub fn evidence(&self) -> &[Verified<Evidence>] {
        &self.evidence
    }

    /// The alarm that stopped this replica from voting, if any.
    pub fn halted(&self) -> Option<Alarm> {
        self.context.voting.halted
    }

    /// Sets the bandwidth from which deadlines and retransmission delays are computed. The default is [`Bandwidth::LAN`].
    pub fn set_min_bandwidth(&mut self, bandwidth: Bandwidth) {
        self.context.bandwidth = bandwidth;
    }

    /// The hand-offs that lead to this replica's epoch.
    pub const fn chain(&self) -> &Chain {
        self.context.chain()
    }

    /// The reason why this replica does not vote, or `None` if it votes.
    pub fn non_voting_reason(&self) -> Option<NonVotingReason> {
        self.context.non_voting_reason()
    }
}
