//! Verifies the signatures of messages and requests in parallel, and meters that work.

use crate::ingress::known_views::KnownViews;
use crate::shared::meters::{Meters, Stage};
use crate::telemetry::cpu::CpuClock;
use pbft_crypto::{Job, Workers};
use pbft_message::{Authenticator, Chain, Invalid, Message, ReplicaId, Request, RequestRefusal, Signed, Verified, VerifiedMessage};
use rayon::ThreadPool;
use rayon::iter::{IntoParallelRefMutIterator, ParallelIterator};
use std::sync::Arc;

/// About the requests that a busy replica verifies in a second, which is as long as clients let them wait.
const CACHED_SIGNATURES: usize = 14_000;

/// The authenticators of ingress, and the threads on which they verify.
pub struct Verifier {
    /// Caches verified signatures, because a request can arrive from its client, from each other replica and in a batch (R2).
    pub authenticator: Authenticator,
    /// Verifies VIEW-CHANGE and NEW-VIEW messages. They repeat each other's certificates, thousands of signatures in a large
    /// cluster, so they have a cache of their own (R11).
    views: Authenticator,
    known_views: KnownViews,
    pool: ThreadPool,
    meters: Arc<Meters>,
}

impl Verifier {
    pub fn new(chain: &Chain, pool: ThreadPool, meters: Arc<Meters>) -> Self {
        let caching = |signatures| Authenticator::with_memory(chain.head().genesis().clone(), signatures).with_chain(chain.clone());
        let members = chain.head().amended();
        let in_views = (members.parameters.log_window as usize).saturating_mul(members.replica_count().saturating_add(2));
        Self {
            authenticator: caching(CACHED_SIGNATURES),
            views: caching(in_views),
            known_views: KnownViews::default(),
            pool,
            meters,
        }
    }

    pub fn enter_epoch(&mut self, chain: &Chain) {
        for authenticator in [&mut self.authenticator, &mut self.views] {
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
        if messages.iter().any(|(_, message)| is_view_change(message)) { &self.views } else { &self.authenticator }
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
