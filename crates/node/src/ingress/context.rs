//! The parts of ingress that the paths of replicas and of clients both use.

use crate::clock::Clock;
use crate::ingress::verifier::Verifier;
use crate::pipeline::channels::ExecutorMessage;
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::sender::MessageSender;
use crate::shared::core_status::CoreStatus;
use crate::shared::meters::Meters;
use crate::shared::refusals::{Refusals, Source};
use crate::shared::roster::Roster;
use crate::telemetry::cpu::CpuClock;
use crossbeam_channel::Sender;
use pbft_network::ConnectionId;
use std::sync::Arc;

/// The state that both paths of ingress use to verify, answer and pass on a message.
pub struct Context {
    pub verifier: Verifier,
    pub sender: MessageSender,
    pub core: CoreRunner,
    pub executor: Sender<ExecutorMessage>,
    pub status: Arc<CoreStatus>,
    pub meters: Arc<Meters>,
    pub refusals: Arc<Refusals>,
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
        self.sender.roster()
    }

    /// Closes the connection of a peer that sent an invalid message. The peer may reconnect.
    pub fn drop_peer(&self, connection: ConnectionId, reason: &'static str, from: Source) {
        self.refusals.count(reason, from);
        self.sender.close(connection, reason);
    }
}
