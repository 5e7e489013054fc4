//! The replica's state, grouped by concern, and its accessors.

use super::alarm::Alarm;
use super::checkpoint::state::{Checkpoints, Compaction};
use super::config::Config;
use super::context::Context;
use super::effects::Output;
use super::epoch::state::Epochs;
use super::evidence::cache::EquivocationCache;
use super::liveness::monitor::PrimaryMonitor;
use super::ordering::fast_path::FastPath;
use super::ordering::log::{Bodies, Log};
use super::ordering::state::{Ordering, Proposer};
use super::recovery::state::NonVotingReason;
use super::requests::pool::RequestPool;
use super::status::peer::Peers;
use super::status::state::CatchUp;
use super::timers::Timers;
use super::view_change::state::ViewChanges;
use crate::execution::RequestWindow;
use crate::{Bandwidth, Now};
use pbft_message::{Chain, ClientId, Evidence, SequenceNumber, Signer, StableCertificate, Verified, View};
use std::collections::BTreeMap;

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
    pub(super) fast_path: FastPath,
    pub(super) proposer: Proposer,
    pub(super) requests: RequestPool,
    pub(super) monitor: PrimaryMonitor,
    pub(super) checkpoints: Checkpoints,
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
    pub(super) fn empty(config: Config, signer: Signer, now: Now) -> Self {
        let (genesis, chain) = (config.genesis(), config.authenticator.chain());
        let others = genesis.replica_ids().filter(|replica| *replica != signer.replica());
        Self {
            log: Log::new(chain.start(), genesis.parameters.log_window),
            bodies: Bodies::default(),
            ordering: Ordering::default(),
            fast_path: FastPath::default(),
            proposer: Proposer::after(chain.start()),
            requests: RequestPool::new(genesis, config.limits.pending_requests, config.limits.pending_bytes),
            monitor: PrimaryMonitor::default(),
            checkpoints: Checkpoints::starting_at(chain.start_certificate()),
            compaction: Compaction::default(),
            view_changes: ViewChanges::default(),
            peers: Peers::new(others),
            catch_up: CatchUp::default(),
            evidence: Vec::new(),
            equivocation_cache: EquivocationCache::default(),
            epochs: Epochs::default(),
            timers: Timers::default(),
            output: Output::default(),
            context: Context::new(config, signer, now),
        }
    }

    /// The view that this replica is in, or is trying to enter.
    pub fn view(&self) -> View {
        self.context.view
    }

    /// Whether this replica has entered [`view`](Self::view).
    pub fn is_active(&self) -> bool {
        self.context.active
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
        self.checkpoints.stable.as_ref()
    }

    /// The estimated size of the requests that wait for a proposal, in bytes.
    pub fn unproposed_bytes(&self) -> usize {
        self.requests.size_unproposed().1
    }

    /// The number of view changes that this replica has started.
    pub fn view_change_count(&self) -> u64 {
        self.view_changes.count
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
        self.requests.set_relay_time(self.context.relay_time());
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
