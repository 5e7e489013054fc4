//! The parts of ingress that the paths of replicas and of clients both use.

use crate::clock::Clock;
use crate::ingress::queries::Queries;
use crate::ingress::verifier::Verifier;
use crate::pipeline::channels::ExecutorMessage;
use crate::pipeline::core_runner::CoreRunner;
use crate::shared::meters::Meters;
use crate::shared::refusals::Source;
use crate::shared::roster::Roster;
use crate::telemetry::cpu::CpuClock;
use crossbeam_channel::Sender;
use pbft_network::ConnectionId;

/// The state that both paths of ingress use to verify, answer and pass on a message.
pub struct Context {
    pub verifier: Verifier,
    pub queries: Queries,
    pub core: CoreRunner,
    pub executor: Sender<ExecutorMessage>,
    pub clock: Clock,
    /// Whether the current burst is small enough to run to completion on this thread.
    pub is_burst_small: bool,
}

impl Context {
    pub fn cpu_clock(&self) -> CpuClock {
        if self.is_burst_small { CpuClock::sample() } else { CpuClock::start() }
    }

    /// Lets the core start on a part of a large burst. A small one reaches it at the end.
    pub fn wake_core(&self) {
        if !self.is_burst_small {
            self.core.wake();
        }
    }

    pub fn roster(&self) -> &Roster {
        self.queries.sender.roster()
    }

    pub fn meters(&self) -> &Meters {
        &self.queries.shared.meters
    }

    /// Closes the connection of a peer that sent an invalid message. The peer may reconnect.
    pub fn drop_peer(&self, connection: ConnectionId, reason: &'static str, from: Source) {
        self.queries.shared.refusals.count(reason, from);
        self.queries.sender.close(connection, reason);
    }
}
