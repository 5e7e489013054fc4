//! Verifies the signatures of messages and requests in parallel, and meters that work.

use crate::ingress::known_views::KnownViews;
use crate::shared::meters::{Meters, Stage};
use crate::telemetry::cpu::CpuClock;
use pbft_crypto::{Job, Workers};
use pbft_message::{Authenticator, Chain, Invalid, Message, ReplicaId, Request, RequestRefusal, Signed, Verified, VerifiedMessage};
use rayon::ThreadPool;
use rayon::iter::{IntoParallelRefMutIterator, ParallelIterator};
use std::sync::Arc;

/// The authenticators of ingress, and the threads on which they verify.
pub struct Verifier {
    pub authenticator: Authenticator,
    /// Verifies VIEW-CHANGE and NEW-VIEW messages. They repeat each other's certificates, thousands of signatures in a large
    /// cluster, so this authenticator caches verified signatures (R11).
    views: Authenticator,
    known_views: KnownViews,
    /// Verifies requests that backups relay (R2). It has its own cache so that they do not evict view change signatures.
    relays: Authenticator,
    pool: ThreadPool,
    meters: Arc<Meters>,
}

impl Verifier {
    /// `caching` creates an authenticator with a signature cache of its own.
    pub fn new(authenticator: Authenticator, caching: impl Fn() -> Authenticator, pool: ThreadPool, meters: Arc<Meters>) -> Self {
        Self { authenticator, views: caching(), known_views: KnownViews::default(), relays: caching(), pool, meters }
    }

    pub fn enter_epoch(&mut self, chain: &Chain) {
        for authenticator in [&mut self.authenticator, &mut self.views, &mut self.relays] {
            *authenticator = authenticator.with_chain(chain.clone());
        }
        self.known_views = KnownViews::default();
    }

    pub fn verify_messages(
        &mut self,
        messages: Vec<(ReplicaId, Message)>,
        cpu: &mut CpuClock,
    ) -> Vec<Result<VerifiedMessage, Invalid>> {
        // The core still gets a retransmission, because it may have ignored the first copy while it was recovering (R16).
        if let [(from, message)] = &messages[..]
            && let Some(known) = self.known_views.get(*from, message)
        {
            return vec![Ok(known)];
        }
        let verified = self.authenticator_for(&messages).verify_messages_on(messages, &self.workers());
        verified.iter().flatten().for_each(|message| self.known_views.add(message));
        self.count("message", &verified, cpu);
        verified
    }

    pub fn verify_requests(
        &self,
        requests: Vec<Signed<Request>>,
        cpu: &mut CpuClock,
    ) -> Vec<Result<Verified<Signed<Request>>, RequestRefusal>> {
        let verified = self.authenticator.verify_requests_on(requests, &self.workers());
        self.count("request", &verified, cpu);
        verified
    }

    fn authenticator_for(&self, messages: &[(ReplicaId, Message)]) -> &Authenticator {
        if messages.iter().any(|(_, message)| is_view_change(message)) {
            return &self.views;
        }
        if messages.iter().any(|(_, message)| matches!(message, Message::Request(_))) { &self.relays } else { &self.authenticator }
    }

    /// Runs verification jobs on the pool, and meters them.
    fn workers(&self) -> Workers<impl Fn(&mut [Job<'_>])> {
        let (pool, meters) = (&self.pool, &self.meters);
        let run = move |job: &mut Job<'_>| {
            let mut cpu = CpuClock::start();
            job.run();
            meters.add_cpu_time(Stage::Verify, cpu.lap());
        };
        Workers {
            count: pool.current_num_threads(),
            run: move |jobs: &mut [Job<'_>]| pool.install(|| jobs.par_iter_mut().for_each(run)),
        }
    }

    fn count<T, E>(&self, kind: &'static str, verified: &[Result<T, E>], cpu: &mut CpuClock) {
        self.meters.add_cpu_time(Stage::Verify, cpu.lap());
        self.meters.verify_bursts.inc();
        self.meters.verified.add(kind, verified.iter().filter(|result| result.is_ok()).count() as u64);
    }
}

/// Returns `true` for VIEW-CHANGE and NEW-VIEW, which are verified individually.
pub const fn is_view_change(message: &Message) -> bool {
    matches!(message, Message::ViewChange(_) | Message::NewView(_))
}
