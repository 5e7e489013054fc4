//! Chooses the thread on which ingress handles each burst.
//!
//! While bursts are small, ingress is a task of the network's runtime, so a lone vote is received, verified and counted without
//! a change of thread. Any other burst could hold up the network, and moves ingress to its own thread until the load has passed.

use crate::ingress::burst::{Burst, next_burst};
use crate::ingress::replicas::Ingress;
use crate::pipeline::consensus::SHORT_TURN_MESSAGES;
use pbft_network::Inbound;
use std::panic::resume_unwind;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The time without a large burst after which ingress returns to the network's runtime.
const CALM: Duration = Duration::from_millis(50);

/// Ingress with its remaining input, as it moves between threads.
pub struct IngressRunner {
    pub ingress: Ingress,
    pub from_replicas: mpsc::Receiver<Inbound>,
    pub stop: CancellationToken,
}

impl IngressRunner {
    /// The ingress thread. Runs until it is stopped, or the network or the core shuts down.
    pub fn run(self, network: &Handle) {
        let mut runner = Some(Box::new(self));
        while let Some(calm) = runner {
            runner = match network.block_on(network.spawn(calm.run_while_calm())) {
                Ok(Some((busy, burst))) => network.block_on(busy.run_while_busy(burst)),
                Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
                Ok(None) | Err(_) => None,
            };
        }
    }

    /// Returns the first burst that is large, or that might have to wait for the core.
    async fn run_while_calm(mut self: Box<Self>) -> Option<(Box<Self>, Burst)> {
        loop {
            let burst = self.next().await?;
            if !burst.is_small() || self.ingress.core_replicas.len() > SHORT_TURN_MESSAGES {
                return Some((self, burst));
            }
            self.ingress.handle(burst).then_some(())?;
        }
    }

    async fn run_while_busy(mut self: Box<Self>, mut burst: Burst) -> Option<Box<Self>> {
        let mut busy_at = Instant::now();
        loop {
            let is_small = burst.is_small();
            self.ingress.handle(burst).then_some(())?;
            if !is_small {
                busy_at = Instant::now();
            } else if busy_at.elapsed() >= CALM {
                return Some(self);
            }
            burst = self.next().await?;
        }
    }

    async fn next(&mut self) -> Option<Burst> {
        let next = next_burst(&mut self.from_replicas, &mut self.ingress.clients.inbound, Inbound::size);
        let (from_replicas, from_clients) = self.stop.run_until_cancelled(next).await??;
        Some(Burst { from_replicas, from_clients })
    }
}
