//! Lends each handler the parts of the replica's state that its type lists.

use super::checkpoint::compaction::Compactor;
use super::context::Context;
use super::evidence::accuse::Accuser;
use super::ordering::dispatch::Dispatcher;
use super::ordering::memory::BodyMemory;
use super::ordering::propose::Primary;
use super::ordering::verify::VoteVerifier;
use super::ordering::window::Window;
use super::recovery::rollback::RollbackCheck;
use super::replica::Replica;
use super::requests::relay::Relayer;
use super::rules::Rules;
use super::status::lag::LagDetector;
use super::status::respond::Responder;
use super::transfer::receive::Downloader;
use super::transfer::send::Sender;

impl Replica {
    pub(super) fn rules(&mut self) -> Rules<'_> {
        let Self { context, log, bodies, ordering, checkpoints, view_changes, output, .. } = self;
        let Context { members, voter, voting, .. } = context;
        Rules { members, voter, voting, log, bodies, ordering, checkpoints, view_changes, output }
    }

    pub(super) fn relayer(&mut self) -> Relayer<'_> {
        let Self { context, peers, requests, output, .. } = self;
        Relayer { context, peers, requests, output }
    }

    pub(super) fn as_primary(&mut self) -> Primary<'_> {
        let Self {
            peers,
            epochs,
            fast_path,
            context,
            log,
            bodies,
            ordering,
            checkpoints,
            view_changes,
            times,
            proposer,
            requests,
            timers,
            output,
            ..
        } = self;
        Primary {
            peers,
            epochs,
            fast_path,
            context,
            log,
            bodies,
            ordering,
            checkpoints,
            view_changes,
            times,
            proposer,
            requests,
            timers,
            output,
        }
    }

    pub(super) fn window(&self) -> Window<'_> {
        let Self { context, log, bodies, ordering, waiting_votes, .. } = self;
        Window { context, log, bodies, ordering, waiting_votes }
    }

    pub(super) fn vote_verifier(&mut self) -> VoteVerifier<'_> {
        let Self { context, log, peers, waiting_votes, output, .. } = self;
        VoteVerifier { context, log, peers, waiting_votes, output }
    }

    pub(super) fn body_memory(&mut self) -> BodyMemory<'_> {
        let Self { context, log, view_changes, bodies, ordering, .. } = self;
        BodyMemory { context, log, view_changes, bodies, ordering }
    }

    pub(super) fn dispatcher(&mut self) -> Dispatcher<'_> {
        let Self { context, bodies, checkpoints, ordering, requests, catch_up, output, .. } = self;
        Dispatcher { context, bodies, checkpoints, ordering, requests, catch_up, output }
    }

    pub(super) fn compactor(&mut self) -> Compactor<'_> {
        let Self { context, log, ordering, checkpoints, view_changes, evidence, epochs, bodies, compaction, output, .. } = self;
        Compactor { context, log, ordering, checkpoints, view_changes, evidence, epochs, bodies, compaction, output }
    }

    pub(super) fn responder(&mut self) -> Responder<'_> {
        let Self {
            context, log, bodies, ordering, waiting_votes, times, requests, checkpoints, view_changes, peers, output, ..
        } = self;
        Responder { context, log, bodies, ordering, waiting_votes, times, requests, checkpoints, view_changes, peers, output }
    }

    pub(super) fn lag_detector(&mut self) -> LagDetector<'_> {
        let Self { context, log, bodies, checkpoints, peers, ordering, requests, catch_up, output, .. } = self;
        LagDetector { context, log, bodies, checkpoints, peers, ordering, requests, catch_up, output }
    }

    pub(super) fn sender(&mut self) -> Sender<'_> {
        let Self { context, peers, output, .. } = self;
        Sender { context, peers, output }
    }

    pub(super) fn downloader(&mut self) -> Downloader<'_> {
        let Self { context, log, ordering, times, requests, view_changes, bodies, peers, timers, output, .. } = self;
        Downloader { context, log, ordering, times, requests, view_changes, bodies, peers, timers, output }
    }

    pub(super) fn rollback_check(&self) -> RollbackCheck<'_> {
        let Self { context, log, checkpoints, view_changes, .. } = self;
        RollbackCheck { context, log, checkpoints, view_changes }
    }

    pub(super) fn accuser(&mut self) -> Accuser<'_> {
        let Self { equivocation_cache, epochs, log, ordering, view_changes, context, pacemaker, evidence, output, .. } = self;
        Accuser { equivocation_cache, epochs, log, ordering, view_changes, context, pacemaker, evidence, output }
    }
}
