//! Read-only access to a replica's state, for metrics, `/status`, `/readyz` and client reports.

use crate::clock::Clock;
use crate::pipeline::sender::MessageSender;
use crate::setup::home::Home;
use crate::setup::signer_times::signer_times;
use crate::shared::handles::Readers;
use crate::shared::lag::PEER_TIMEOUT;
use crate::telemetry::disk_monitor::DiskMonitor;
use crate::telemetry::queue_gauge::QueueGauge;
use crate::telemetry::readiness::{ReadinessInputs, Unready};
use crate::telemetry::slow_signer::{SignerSpeed, SlowSigner};
use pbft_crypto::PublicKey;
use pbft_message::{Chain, Genesis, Lie, PeerAddresses, ReplicaId, SequenceNumber};
use pbft_network::{Class, Endpoint, Usage};
use pbft_protocol::Bandwidth;
use pbft_protocol::agreement::NonVotingReason;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

/// A read-only view of a replica.
pub struct Inspector {
    pub(super) readers: Readers,
    pub(super) clock: Clock,
    pub(super) disk: DiskMonitor,
    pub addresses: PeerAddresses,
    pub(super) started_at: SystemTime,
    pub(super) client_connections: usize,
    pub(super) base_timeout: Duration,
    pub(super) clock_drift: Duration,
    has_external_key: bool,
    /// Memory bound in bytes that follows from the limits, excluding the service's state.
    pub(super) memory_bound: u64,
    /// Set once recovery has finished and the threads are running.
    pub(super) running: OnceLock<Running>,
}

/// The parts of a replica that exist only after recovery.
pub struct Running {
    pub endpoint: Endpoint,
    pub sender: MessageSender,
    pub queues: Vec<QueueGauge>,
    pub bandwidth: Bandwidth,
}

impl Inspector {
    pub fn new(home: &Home, readers: Readers, disk: DiskMonitor, clock: Clock, memory_bound: u64) -> Self {
        Self {
            readers,
            clock,
            disk,
            addresses: PeerAddresses {
                replicas: home.config.replicas.clone(),
                has_client_port: home.config.listen_clients.is_some(),
            },
            started_at: SystemTime::now(),
            client_connections: home.config.limits.client_connections,
            base_timeout: home.config.timing.base_timeout,
            clock_drift: home.config.timing.clock_drift,
            has_external_key: home.signing_key.is_external(),
            memory_bound,
            running: OnceLock::new(),
        }
    }

    /// Marks the replica as running.
    pub fn started(&self, running: Running) {
        let _ = self.running.set(running);
    }

    pub(super) fn replica(&self) -> ReplicaId {
        self.readers.epoch.roster().own
    }

    pub(super) fn chain(&self) -> Chain {
        self.readers.epoch.roster().chain.clone()
    }

    /// The current epoch's replicas and parameters.
    pub(super) fn members(&self) -> Arc<Genesis> {
        self.readers.epoch.roster().members().clone()
    }

    pub(super) fn queues(&self) -> &[QueueGauge] {
        self.running.get().map_or(&[], |running| &running.queues)
    }

    /// Connection statistics for one replica, or for all clients together if `peer` is `None`.
    pub(super) fn usage(&self, peer: Option<PublicKey>) -> Usage {
        self.running.get().map(|running| running.endpoint.usage(peer)).unwrap_or_default()
    }

    /// Maximum bytes queued on one lane to a peer of this class.
    pub(super) fn queue_bytes(&self, class: Class) -> usize {
        self.running.get().map_or(0, |running| running.endpoint.queue_bytes(class))
    }

    /// Counts of refused and failed connections, by reason.
    pub(super) fn connections_refused(&self) -> Vec<(&'static str, u64)> {
        self.running.get().map(|running| running.endpoint.counters()).unwrap_or_default()
    }

    /// Counts of all refusals, by reason. Unreachable peers and replaced connections are not refusals.
    pub fn refused(&self) -> BTreeMap<String, u64> {
        let network = self.connections_refused().into_iter();
        let network = network.filter(|(name, count)| *count > 0 && !matches!(*name, "connection_replaced" | "unreachable"));
        let all = self.readers.refusals.by_reason().into_iter().chain(network);
        all.map(|(name, count)| (name.to_owned(), count)).collect()
    }

    /// The other replicas.
    pub(super) fn peers(&self) -> impl Iterator<Item = (ReplicaId, PublicKey)> {
        self.readers.epoch.roster().others.clone().into_iter()
    }

    /// The last executed sequence number. It covers every reply, as a backup requires, even while the core is busy or blocked.
    pub(super) fn executed(&self) -> SequenceNumber {
        let known_to_core = self.readers.status.current().executed;
        known_to_core.max(self.readers.executor.executed())
    }

    /// Asks the peers how far they have executed, unless they were asked a moment ago.
    pub(super) fn poll_peers(&self) {
        let Some(running) = self.running.get() else { return };
        let Some(question) = self.readers.peer_poll.begin_round(self.clock.now().monotonic) else { return };
        let sender = running.sender.with_roster(self.readers.epoch.roster());
        for (_, peer) in self.peers() {
            sender.relay(&peer, question.clone());
        }
    }

    pub(super) fn silent_for(&self, peer: ReplicaId) -> Option<Duration> {
        self.readers.last_heard.silent_for(peer, self.clock.now().monotonic)
    }

    /// Whether the journal, a snapshot or state transfer is waiting for free space.
    pub(super) fn is_disk_full(&self) -> bool {
        self.readers.journal.is_full() || self.readers.snapshots.is_full() || self.readers.executor.transfer_waits()
    }

    /// The proven faults of the current members.
    pub(super) fn lies(&self) -> Vec<Lie> {
        self.readers.evidence.lies(self.readers.epoch.roster().chain.head())
    }

    pub(super) fn is_learner(&self) -> bool {
        self.readers.status.current().non_voting == Some(NonVotingReason::Learner)
    }

    /// The speed of the signer, if it is external and has signed recently.
    pub(super) fn signer_speed(&self) -> Option<SignerSpeed> {
        if !self.has_external_key {
            return None;
        }
        let now = Instant::now();
        let times = signer_times();
        Some(SignerSpeed { typical: times.typical(now)?, longest_run: times.longest_run(now) })
    }

    /// The signer, if it is external and slow.
    pub(super) fn slow_signer(&self) -> Option<SlowSigner> {
        let speed = self.signer_speed()?;
        let report = self.readers.status.details().as_ref()?.timeout.clone();
        speed.judge(self.members().parameters.log_window, &report)
    }

    /// Returns the reason why the replica is not ready, or `None` if it is ready.
    pub(super) fn unready(&self) -> Option<Unready> {
        let status = self.readers.status.current().clone();
        let details = self.readers.status.details().clone().filter(|_| self.running.get().is_some());
        // A recovering peer counts as a voter: it votes as soon as a quorum is reachable. So does one that has sent no status
        // yet.
        let reported = |peer| details.as_ref()?.peers.iter().find(|reported| reported.replica == peer)?.status.as_ref();
        let votes = |peer| reported(peer).is_none_or(|status| status.votes || status.asks.is_some());
        let heard = |peer| self.silent_for(peer).is_some_and(|silent| silent < PEER_TIMEOUT);
        let others = self.peers().filter(|(peer, _)| heard(*peer) && votes(*peer)).count();
        let own = usize::from(matches!(status.non_voting, None | Some(NonVotingReason::Recovering)));
        let inputs = ReadinessInputs {
            now: self.clock.now().monotonic,
            status: &status,
            details: details.as_ref(),
            present: others.saturating_add(own),
            quorum: self.members().quorum(),
            disk_full: self.readers.journal.is_full(),
            is_damaged: self.readers.snapshots.is_damaged(),
            stall: self.readers.watchdog.stall(Instant::now()),
            slow_signer: self.slow_signer(),
            program_obstacle: self.readers.executor.program_obstacle(),
        };
        inputs.unready()
    }
}
