//! Checks that, once the faults have stopped, all requests are answered and the correct replicas converge.

use crate::checks::Invariant;
use crate::plan::Outage;
use crate::world::World;
use crate::world::process::Process;
use pbft_message::{Epoch, Timestamp, View};
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of new requests that each correct client sends after the faults stop.
const MIN_FINAL_REQUESTS: u64 = 2;
/// Maximum number of requests that a client carries over from the fault phase.
const MAX_LEFTOVER_REQUESTS: u64 = 10;

/// The time in which all replicas must reach one view if none is faulty or lost: two timeouts plus retransmissions.
const VIEW_CONVERGENCE_TIME: Duration = Duration::from_secs(9);

/// The views that replicas may need to converge, in addition to the f + 1 views that a request may take.
const EXTRA_VIEWS: u64 = 1;

impl World {
    /// The replicas that must converge: the members that are correct or repaired and have no permanent outage.
    fn available_replicas(&self) -> impl Iterator<Item = &Process> {
        let is_available =
            |process: &&Process| (process.correct || process.is_repaired) && !self.plan.lost.contains_key(&process.index);
        self.processes.iter().filter(is_available).filter(|process| self.is_member(process))
    }

    /// Whether the correct clients, the gateways and the operators have nothing left to do.
    pub fn are_clients_done(&self) -> bool {
        let are_idle =
            self.clients.iter().all(|client| client.lies || (client.remaining + client.hostile_rounds == 0 && client.is_idle()));
        are_idle && self.are_changes_done() && !self.gateways.are_active(self.now)
    }

    /// The time in which a healed cluster must make progress. It allows for f + 1 faulty primaries in a row, each costing twice the
    /// maximum timeout, and for a client that retries after its longest pause.
    pub(super) fn time_limit(&self) -> Duration {
        let views = self.members().weak_quorum() as u32 + 1;
        let timing = &self.plan.timing;
        let round_trip = Duration::from_micros(self.plan.healed_delay.1) * 2;
        // A client repeats a large request after 8 transmission times, and 5 batches may be ahead of it (R24).
        let transmissions = self.request_transmission_time() * 8 + self.batch_transmission_time() * 5;
        let transmissions = if self.plan.is_wide_area { transmissions } else { Duration::ZERO };
        (timing.max_timeout.max(self.highest_timeout()) * 2 + timing.resend * 2 + round_trip + transmissions) * views
            + Duration::from_secs(8)
    }

    /// Checks that all requests are answered and that the available replicas reach the same view and state.
    pub fn check_liveness(&mut self) {
        let slow = self.network.is_slow();
        self.reset_view_counts();
        self.gateways.until = self.gateways.until.max(self.now + self.plan.activities.calm_gateway_time);
        for client in 0..self.clients.len() as u32 {
            let calm = self.plan.safety.is_zero();
            let state = &mut self.clients[client as usize];
            if !state.lies {
                let max = if slow { MIN_FINAL_REQUESTS } else { MAX_LEFTOVER_REQUESTS };
                state.remaining = if calm { state.remaining } else { state.remaining.min(max) } + MIN_FINAL_REQUESTS;
                self.schedule_submit(client);
            }
        }
        let all_correct = self.plan.lost.is_empty() && self.processes.iter().all(|process| process.correct);
        if all_correct && !slow && !self.wait_for(self.now + VIEW_CONVERGENCE_TIME, Self::views_agree) {
            return self.fail_stuck(Invariant::ViewsMeet);
        }
        if !self.run_until_answered() {
            return;
        }
        self.expect_store_settles();
        if self.plan.lone_client {
            self.restrict_one_client();
            self.clients[0].remaining += 1;
            self.schedule_submit(0);
            if !self.run_until_answered() {
                return;
            }
        }
        self.expect_voters_enter();
        let deadline = self.now + self.time_limit();
        while !self.have_converged() {
            if !self.step(deadline) {
                return self.fail_stuck(if self.views_agree() { Invariant::LaggardsCatchUp } else { Invariant::ViewsMeet });
            }
        }
        self.expect_read_succeeds();
        // A new epoch may have to wait for a newcomer.
        if !self.plan.is_faultless() || self.plan.activities.changes > 0 {
            return;
        }
        // Three cases can cause suspicion without a fault. A queue of only four requests may refuse one for longer than the timeout.
        // A lagging replica may wait for a request without knowing that its client has been revoked. On the slow links of a
        // wide-area run, a small request may wait behind large ones for longer than the patience.
        let revokes_early = self.plan.operators > 0 && self.plan.slow_executor.is_some();
        if self.plan.value_bytes == 0 && !revokes_early && !self.may_queue_for_the_patience() {
            self.expect_quiet();
        }
        if self.plan.is_wide_area && !self.plan.activities.has_queries {
            self.expect_few_copies();
            self.expect_one_relay();
        }
    }

    /// Runs until all requests are answered. Returns false and reports a violation if progress stalls.
    pub(super) fn run_until_answered(&mut self) -> bool {
        let think_time = Duration::from_micros(self.plan.think_micros);
        let mut deadline = self.now + think_time + self.time_limit();
        let mut ended = self.ended_calls();
        while !self.are_clients_done() {
            let stepped = self.step(deadline);
            self.inspect_periodically();
            if self.ended_calls() > ended {
                ended = self.ended_calls();
                deadline = self.now + think_time + self.time_limit();
            }
            if !stepped {
                self.fail_stuck(Invariant::RequestsAreAnswered);
                return false;
            }
        }
        true
    }

    /// A replica may be alone in the next view, because restarts or losses have cost the others its quorum of wishes. They follow it
    /// when their own view ends.
    fn expect_voters_enter(&mut self) {
        for _ in 0..=self.members().weak_quorum() {
            if self.wait_for(self.now + self.follow_time(), Self::have_voters_entered) {
                return;
            }
            self.submit_one(0);
            self.run_until_answered();
        }
        if !self.wait_for(self.now + self.time_limit(), Self::have_voters_entered) {
            self.fail_stuck(Invariant::ViewsMeet);
        }
    }

    fn expect_quiet(&mut self) {
        let replicas = || self.processes.iter().filter_map(|node| node.running.as_ref()).map(|running| &running.replica);
        // A replica that lags far enough to fetch a state may lag for longer than a timeout, and so suspect the primary (R10).
        let changes = self.checker().suspicion_count_without_laggards();
        let evidence: usize = replicas().map(|replica| replica.evidence().len()).sum();
        if changes > 0 || evidence > 0 {
            self.verdict.fail(Invariant::QuietWithoutFaults, || {
                format!("{changes} suspicions or view changes, {evidence} pieces of evidence")
            });
        }
    }

    /// The highest view that an available replica is in or is changing to.
    pub fn highest_view(&self) -> View {
        self.available_replicas()
            .filter_map(|process| process.running.as_ref())
            .map(|running| running.replica.view())
            .max()
            .unwrap_or(View(0))
    }

    /// The newest epoch, and the highest view that a correct replica has requested or entered in it.
    pub fn newest_view(&self) -> (Epoch, View) {
        (self.chain().epoch(), self.checker().highest_view())
    }

    /// Restarts the count of views for all unanswered requests. Views lost to faults do not count, nor do those in which the log
    /// was full and the quorum depended on a replica that was still fetching a state.
    pub fn reset_view_counts(&mut self) {
        let view = self.newest_view();
        self.submitted_in.values_mut().for_each(|submitted_in| *submitted_in = view);
    }

    /// Checks that a request that was just answered took few views, if the faults have stopped.
    pub fn count_views(&mut self, client: u32, timestamp: Timestamp) {
        let submitted_in = self.submitted_in.remove(&(client, timestamp)).filter(|(epoch, _)| *epoch == self.chain().epoch());
        let Some((_, submitted_in)) = submitted_in else { return };
        let max = self.members().weak_quorum() as u64 + self.checker().max_skipped() + EXTRA_VIEWS;
        let views = self.checker().highest_view().0.saturating_sub(submitted_in.0);
        // The quorum may have waited for a transfer, which a faulty replica has finished before a correct one.
        let mut running = self.available_replicas().filter_map(|process| process.running.as_ref());
        let is_fetching = running.any(|running| running.execution.executed() < running.replica.low_watermark());
        // The search for delay bounds the time instead.
        let is_counted = self.healed && self.adversary_inbox.is_none();
        if is_counted && !self.network.is_slow() && !is_fetching && views > max {
            self.verdict.fail(Invariant::FewViewsAreNeeded, || {
                format!("request {} of client {client} took {views} views; the limit is {max}", timestamp.0)
            });
        }
    }

    fn ended_calls(&self) -> u64 {
        self.clients.iter().map(|client| client.ended_calls).sum()
    }

    fn unanswered(&self) -> u64 {
        let correct = self.clients.iter().filter(|client| !client.lies);
        correct.map(|client| client.remaining + client.session.in_flight() as u64).sum()
    }

    /// Whether all available replicas agree on the view, the last executed batch and the latest possible stable checkpoint.
    pub fn have_converged(&self) -> bool {
        let interval = self.members().parameters.checkpoint_interval;
        let mut positions = self.available_replicas().map(|process| {
            let replica = &process.running.as_ref()?.replica;
            let executed = process.running.as_ref()?.execution.executed();
            let (low, settled) = (replica.low_watermark(), executed == replica.executed());
            let silent = !process.is_learner && replica.non_voting_reason().is_some();
            let is_current = self.checker().is_current(replica);
            (is_current && settled && !silent && executed >= low && executed.above(low) < interval).then_some((executed, low))
        });
        let Some(Some(first)) = positions.next() else { return false };
        positions.all(|position| position == Some(first)) && self.views_agree()
    }

    /// Whether no available replica that may vote is left waiting for a view.
    fn have_voters_entered(&self) -> bool {
        let mut replicas = self.available_replicas().filter_map(|process| process.running.as_ref()).map(|running| &running.replica);
        replicas.all(|replica| replica.is_active() || replica.non_voting_reason().is_some())
    }

    /// Whether all active replicas are in the same view. Up to f others may be changing to a higher view, which the rest need not
    /// follow at once.
    fn views_agree(&self) -> bool {
        let replicas = || self.available_replicas().filter_map(|process| process.running.as_ref()).map(|running| &running.replica);
        let entered: BTreeSet<_> = replicas().filter(|replica| replica.is_active()).map(|replica| replica.view()).collect();
        let waiting = replicas().filter(|replica| !replica.is_active()).count();
        replicas().all(|replica| self.checker().is_current(replica)) && entered.len() == 1 && waiting < self.members().weak_quorum()
    }

    /// Reports a liveness violation, with the position of every replica.
    pub fn fail_stuck(&self, invariant: Invariant) {
        let describe = |process: &Process| match &process.running {
            None => format!("{}: down", process.index),
            Some(running) => format!(
                "{}: epoch {} view {}{} h {} executed {}{}{}",
                process.index,
                running.replica.chain().epoch().0,
                running.replica.view(),
                if running.replica.is_active() { "" } else { "?" },
                running.replica.low_watermark(),
                running.replica.executed(),
                if running.execution.executed() == running.replica.executed() { "" } else { ", executor not in sync" },
                running.replica.non_voting_reason().map_or_else(String::new, |reason| format!(", {}", reason.name())),
            ),
        };
        let all: Vec<String> = self.processes.iter().filter(|process| !process.is_gone).map(describe).collect();
        let lost: Vec<String> = self.plan.lost.iter().map(|(id, loss): (&u32, &Outage)| format!("{id} {loss:?}")).collect();
        let detail = format!("{} unanswered, lost {lost:?}; {}", self.unanswered(), all.join("; "));
        self.verdict.fail(invariant, || detail);
    }
}
