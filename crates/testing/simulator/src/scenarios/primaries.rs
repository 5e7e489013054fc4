//! Scenarios in which the primary is silent (R10) or slow (R18) and the backups must replace it.

use crate::checks::Invariant;
use crate::scenarios::support::{AGREEMENT_TIME, CLIENT_RETRY, HEARTBEAT_INTERVAL, RETRANSMIT_TIME, SETTLING_TIME};
use crate::world::World;
use crate::world::event::Event;
use pbft_byzantine::{Context, Strategy};
use pbft_message::{Message, SequenceNumber, Status, View};
use pbft_protocol::agreement::Replica;
use std::time::Duration;

/// The number of consecutive slow proposals that is safely enough for the backups to replace the primary.
const SLOW_PROPOSALS: u32 = 12;

/// The interval between the requests of a client that submits one at a time.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);

impl World {
    /// Checks that each of several primaries is replaced in time.
    pub(super) fn lost_primaries(&mut self) {
        for _ in 0..self.rng.between(1, 4) {
            self.lost_primary();
        }
        for _ in 0..self.rng.between(0, 4) {
            self.reach_checkpoint();
        }
        self.lost_primary();
    }

    fn reach_checkpoint(&mut self) {
        let client = self.honest_client();
        self.submit_one(client);
        self.expect_answer(client, self.now + AGREEMENT_TIME, "to an idle cluster");
        self.run_until_padded(SETTLING_TIME);
    }

    /// Silences the primary and checks that it is replaced neither too early nor too late.
    fn lost_primary(&mut self) {
        let (view, primary) = (self.view_of(0), self.primary());
        let backups = self.backups_of(primary);
        let (min, max) = self.timeouts(&backups);
        let since = self.now;
        if self.rng.percent(50) {
            self.isolate(primary);
        } else {
            backups.iter().for_each(|backup| self.network.cut(primary, *backup));
        }
        self.wait_for(since + max + AGREEMENT_TIME, |world| backups.iter().any(|backup| world.view_of(*backup) > view));
        let elapsed = self.now - since;
        if elapsed + HEARTBEAT_INTERVAL + AGREEMENT_TIME / 4 < min || elapsed > max + AGREEMENT_TIME / 4 {
            return self.verdict.fail(Invariant::TimeOutsFit, || {
                format!("an idle primary was replaced after {elapsed:?} of silence; expected {min:?} to {max:?}")
            });
        }
        if self.expect_view_change(view, primary, self.now + AGREEMENT_TIME) {
            self.reconverge();
        }
    }

    /// Up to f backups that claim to be far ahead must not make the others postpone a view change to catch up (R10).
    pub(super) fn inflated_status(&mut self) {
        let liar = self.backups()[0];
        let Some(running) = &self.processes[liar as usize].running else { return };
        let far = SequenceNumber(u64::MAX);
        let status = Message::Status(Status { low_watermark: far, executed: far, ..running.replica.status() });
        let frame = self.frame(liar, &running.core, &status);
        self.drop_messages(|_, message| matches!(message, Message::Status(_)));
        for to in self.backups_of(liar) {
            self.schedule(Duration::ZERO, Event::Frame { from: liar, to, frame: frame.clone() });
        }
        self.lost_primary();
    }

    /// Each view-change message is lost at first, and no status message triggers its retransmission.
    pub(super) fn lost_view_changes(&mut self) {
        let (view, primary) = (self.view_of(0), self.primary());
        let backups = self.backups_of(primary);
        let max = self.timeouts(&backups).1;
        self.drop_messages(|_, message| matches!(message, Message::ViewChange(_) | Message::Status(_)));
        self.isolate(primary);
        self.wait_for(self.now + max + AGREEMENT_TIME, |world| backups.iter().all(|backup| world.view_of(*backup) > view));
        self.run_until(self.now + AGREEMENT_TIME / 4);
        self.drop_messages(|_, message| matches!(message, Message::Status(_)));
        self.expect_view_change(view, primary, self.now + RETRANSMIT_TIME);
    }

    pub(super) fn weak_quorum_suspects(&mut self) {
        let (view, primary, backups) = (self.view_of(0), self.primary(), self.backups());
        let deaf = &backups[..self.members().weak_quorum()];
        let max = self.timeouts(deaf).1;
        deaf.iter().for_each(|backup| self.network.cut(primary, *backup));
        self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME);
    }

    pub(super) fn too_few_suspect(&mut self) {
        let (view, primary, backups) = (self.view_of(0), self.primary(), self.backups());
        for deaf in backups.chunks(self.members().max_faulty()).take(2) {
            deaf.iter().for_each(|backup| self.network.cut(primary, *backup));
            self.run_until(self.now + self.timeouts(deaf).1 + SETTLING_TIME);
            self.network.restore_links();
            self.run_until(self.now + SETTLING_TIME);
        }
        if self.view_of(0) > view {
            self.verdict.fail(Invariant::NoNeedlessViewChange, || {
                format!("the primary of view {view} was replaced although only f replicas at a time could not hear it")
            });
        }
    }

    /// Suspicions that reach only one backup make it leave alone. The others must move up to it, in one view change (R10).
    pub(super) fn stranded_backup(&mut self) {
        let (view, backups) = (self.view_of(0), self.backups());
        for from in &backups[1..=self.members().weak_quorum()] {
            let Some(running) = &self.processes[*from as usize].running else { return };
            let frame = self.frame(*from, &running.core, &Message::Suspect { view });
            self.schedule(Duration::ZERO, Event::Frame { from: *from, to: backups[0], frame });
        }
        let has_followed = |world: &Self| world.is_healthy() && world.view_of(0) == view.next();
        if !self.wait_for(self.now + self.follow_time(), has_followed) {
            self.fail_stuck(Invariant::ViewsMeet);
        }
    }

    pub(super) fn primary_restart(&mut self) {
        // After a full rotation the restarted replica is primary again, and its heartbeat counter starts over.
        let full_rotation = self.rng.percent(50);
        let rounds = if full_rotation { self.replica_count() } else { 1 };
        if full_rotation {
            self.run_until(self.now + SETTLING_TIME * 7);
        }
        let (view, primary) = (self.view_of(0), self.primary());
        self.crash(primary);
        // The restarted primary resigns, so the view changes without a timeout.
        self.expect_view_change(view, primary, self.now + AGREEMENT_TIME * 3);
        self.reconverge();
        for _ in 1..rounds {
            self.lost_primary();
        }
        if full_rotation {
            let before = self.checker().suspicion_count();
            (0..4).for_each(|_| self.reach_checkpoint());
            self.expect_no_suspicion(before, "a restarted replica became primary again");
        }
    }

    /// A primary that shuts down first hands over, so that no backup waits for a timeout.
    pub(super) fn handover(&mut self) {
        let (view, primary) = (self.view_of(0), self.primary());
        let latest = self.now + AGREEMENT_TIME;
        while !self.has_handed_over(primary) {
            if self.now >= latest {
                return self.fail_stuck(Invariant::SilentPrimariesAreLeft);
            }
            self.run_until(self.now + Duration::from_millis(1));
        }
        if self.view_of(primary) == view {
            return self.fail_stuck(Invariant::SilentPrimariesAreLeft);
        }
        self.crash(primary);
        self.expect_view_change(view, primary, self.now + AGREEMENT_TIME);
    }

    fn has_handed_over(&mut self, process: u32) -> bool {
        let node = &mut self.processes[process as usize];
        let now = node.now(self.now);
        let is_over = node.running.as_mut().is_none_or(|running| running.replica.hand_over(now));
        self.drain_effects(process);
        is_over
    }

    /// A primary that knows a batch is committed proposes no other for that sequence number, even in an abandoned view (R6).
    pub(super) fn stale_primary(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let max = self.timeouts(&self.backups_of(primary)).1;
        self.isolate(primary);
        if !self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME) {
            return;
        }
        self.restrict_client(client, &self.backups_of(primary));
        self.submit_one(client);
        self.expect_answer(client, self.now + CLIENT_RETRY * 2, "after the primary was cut off");
        self.drop_messages(move |to, message| to == primary && !matches!(message, Message::Committed { .. }));
        self.network.restore_links();
        self.run_until(self.now + RETRANSMIT_TIME);
        // The client knows the new view, and would otherwise send only to the new primary.
        self.submit_to_all(client);
        self.run_until(self.now + AGREEMENT_TIME / 4);
    }

    /// A consistently slow primary must be replaced even though no single request times out (R18).
    pub(super) fn delayed_proposals(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let backups = self.backups_of(primary);
        // The strategy delays by half of the timeout that it is given. The tolerance and one request's payment can each take an eighth
        // of the current timeout, or more in a large cluster, and this delay leaves a quarter as debt.
        let delay = self.timeouts(&backups).1 * (self.size_factor() + 1) / 4;
        if delay > RETRANSMIT_TIME {
            return;
        }
        let node = &self.processes[primary as usize];
        let Some(seat) = node.running.as_ref().map(|running| &running.core) else { return };
        let context = Context { authenticator: seat.authenticator.clone(), signer: node.signer(seat), seed: self.rng.next_u64() };
        self.processes[primary as usize].outbound = Some(Strategy::SlowPrimary.outbound_with_timeout(&context, delay * 2));
        // A backup passes a small request on at once, but offers a larger one to the other backups only when it is overdue (R24).
        let reached = if self.plan.value_bytes == 0 { 1 } else { self.members().weak_quorum() };
        self.restrict_client(client, &backups[..reached]);
        for _ in 0..SLOW_PROPOSALS {
            self.submit_to_all(client);
            self.wait_for(self.now + CLIENT_RETRY + RETRANSMIT_TIME, Self::are_clients_done);
        }
        // Wait until the strategy has released all proposals.
        self.run_until(self.now + SETTLING_TIME);
        self.processes[primary as usize].outbound = None;
        self.expect_view_change(view, primary, self.now + AGREEMENT_TIME);
    }

    /// The factor by which R18 raises the tolerance and the payments of a large cluster.
    fn size_factor(&self) -> u32 {
        (self.members().max_faulty() as u32 - 1).max(1)
    }

    /// Whether a single request can make a batch large, by count or by size, so that a delay may be due to a full batch.
    pub(super) fn one_fills_a_batch(&self) -> bool {
        self.plan.limits.batch_requests <= 4 || self.plan.value_bytes > 0
    }

    /// The primary receives one client's requests only when the backups remind it, at half the timeout (R18).
    pub(super) fn unfair_primary(&mut self) {
        let (view, primary) = (self.view_of(0), self.primary());
        let backups = self.backups_of(primary);
        let (min, max) = self.timeouts(&backups);
        let honest = self.plan.clients - self.plan.lying_clients;
        // A larger tolerance leaves less of each delay as debt. From 13 replicas on, it covers most of the delay.
        let rounds = SLOW_PROPOSALS * self.size_factor().pow(2);
        if max > self.plan.timing.base_timeout || self.one_fills_a_batch() || honest < 2 || self.size_factor() > 2 {
            return;
        }
        let victim = self.honest_client();
        let (other, name) = ((victim + 1) % honest, self.clients[victim as usize].session.client());
        self.restrict_client(victim, &backups);
        for _ in 0..rounds {
            if self.highest_view() > view {
                break;
            }
            self.drop_messages(move |to, message| to == primary && matches!(message, Message::Request(of) if of.client == name));
            self.submit_to_all(victim);
            let (reminded, latest) = (self.now + min * 9 / 20, self.now + min);
            while self.clients[victim as usize].session.in_flight() > 0 && self.now < latest {
                self.drop_filter.take_if(|_| self.now >= reminded);
                if self.clients[other as usize].session.in_flight() == 0 {
                    self.submit_one(other);
                }
                self.run_until(self.now + REQUEST_INTERVAL);
            }
        }
        self.expect_view_change(view, primary, self.now + AGREEMENT_TIME);
    }

    pub(super) fn stalled_new_view(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let others = self.backups_of(primary);
        let max = self.timeouts(&others).1;
        self.restrict_client(client, &[primary]);
        // Each replica also misses one PREPARE, or the batch would commit on the fast path.
        let count = self.replica_count();
        self.drop_messages(move |to, message| match message {
            Message::Prepare { prepare, .. } => prepare.replica.0 == (to + 1) % count,
            other => matches!(other, Message::Commit(_)),
        });
        self.submit_one(client);
        self.run_until(self.now + CLIENT_RETRY + AGREEMENT_TIME / 4);
        self.isolate(primary);
        if !self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME) {
            return;
        }
        // No request is pending and the new primary sends heartbeats, so only the stalled batch can trigger a view change.
        let (entered, max) = (self.view_of(others[0]), self.stall_limit(&others));
        self.expect_view_change(entered, primary, self.now + max + AGREEMENT_TIME);
    }

    /// A commit from an earlier view must not hide its sender's commit for the same batch in the new view (R6, R13).
    pub(super) fn repeated_commits(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let (others, count) = (self.backups_of(primary), self.replica_count());
        let voters = others[..self.members().quorum()].to_vec();
        let (observer, repeater) = (voters[0], voters[1]);
        let executed = |world: &Self| world.processes[observer as usize].replica().map(Replica::executed);
        let (before, max) = (executed(self), self.timeouts(&others).1);
        self.restrict_client(client, &[primary]);
        self.drop_messages(move |to, message| match message {
            Message::Prepare { prepare, .. } => prepare.view == view && prepare.replica.0 == (to + 1) % count,
            Message::Commit(commit) if commit.view == view => commit.replica.0 != repeater,
            // The observer needs every voter's commit.
            Message::Commit(commit) => !voters.contains(&commit.replica.0),
            other => matches!(other, Message::Committed { .. }),
        });
        self.submit_one(client);
        self.run_until(self.now + CLIENT_RETRY + AGREEMENT_TIME / 4);
        self.isolate(primary);
        if self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME)
            && !self.wait_for(self.now + RETRANSMIT_TIME, |world| executed(world) > before)
        {
            self.fail_stuck(Invariant::RequestsAreAnswered);
        }
    }

    pub(super) fn missing_body(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let next = self.members().primary(view.next()).0;
        let others = self.backups_of(primary);
        let max = self.timeouts(&others).1;
        self.restrict_client(client, &[primary]);
        self.network.cut(primary, next);
        self.drop_messages(|_, message| {
            matches!(message, Message::FetchBody { .. } | Message::Body(_) | Message::Committed { .. })
        });
        self.submit_one(client);
        self.run_until(self.now + CLIENT_RETRY + AGREEMENT_TIME / 4);
        self.isolate(primary);
        self.wait_for(self.now + max + AGREEMENT_TIME, |world| others.iter().all(|other| world.view_of(*other) > view));
        // The next primary learns from the view-change messages which batch it must propose again, and fetches the body.
        self.run_until(self.now + AGREEMENT_TIME / 4);
        self.drop_filter = None;
        if self.expect_view_change(view, primary, self.now + RETRANSMIT_TIME) && self.view_of(next) != view.next() {
            self.fail_stuck(Invariant::ViewsMeet);
        }
    }

    /// In two successive views, a single replica prepares a different batch. The third view must keep the later one (R12).
    pub(super) fn two_certificates(&mut self) {
        let (view, genesis) = (self.view_of(0), self.members());
        let [second, third] = [View(view.0 + 1), View(view.0 + 2)].map(|view| genesis.primary(view).0);
        let rest: Vec<u32> = (0..self.replica_count()).filter(|id| ![second, third].contains(id)).collect();
        let alone = *self.rng.choose(&rest).expect("the list is not empty");
        let client = self.honest_client();
        self.drop_messages(move |to, message| match message {
            // One vote is always missing, or that replica would commit on the fast path.
            Message::Prepare { prepare, .. } if prepare.replica.0 == second => true,
            Message::Prepare { prepare, .. } => to != if prepare.view == view { alone } else { third },
            Message::Commit(_) => true,
            _ => false,
        });
        self.submit_one(client);
        self.run_until(self.now + AGREEMENT_TIME / 4);
        self.isolate(alone);
        let others = self.backups_of(alone);
        if !self.expect_view_change(view, alone, self.now + CLIENT_RETRY + self.stall_limit(&others) + AGREEMENT_TIME) {
            return;
        }
        self.run_until(self.now + AGREEMENT_TIME / 4);
        // Cut off f other replicas, so that the quorum includes both replicas that hold a certificate.
        let faulty: Vec<u32> = others.into_iter().filter(|id| *id != third).take(genesis.max_faulty()).collect();
        let rest: Vec<u32> = (0..self.replica_count()).filter(|id| !faulty.contains(id)).collect();
        self.network.restore_links();
        self.network.separate(&[rest.clone(), faulty]);
        let latest = self.now + self.highest_timeout() * 4;
        self.wait_for(latest, |world| rest.iter().any(|id| world.view_of(*id).0 > view.0 + 1));
        self.drop_filter = None;
        let entered = |world: &Self| rest.iter().all(|id| world.is_active(*id) && world.view_of(*id).0 > view.0 + 1);
        if !self.wait_for(latest, entered) {
            self.fail_stuck(Invariant::ViewsMeet);
        }
    }

    pub(super) fn late_join(&mut self) {
        let (view, mut backups) = (self.view_of(0), self.backups());
        let away = backups.swap_remove(0);
        self.isolate(away);
        self.drop_messages(|_, message| matches!(message, Message::NewView(_) | Message::Heartbeat { .. }));
        let far = View(view.0 + 4);
        let next = self.members().primary(far).0;
        let others = self.backups_of(away);
        let Some(gone) = others.iter().copied().find(|other| *other != next) else { return };
        let latest = self.now + self.highest_timeout() * 20;
        let want = |world: &Self, view: View| others.iter().all(|other| world.view_of(*other) >= view);
        for wanted in (view.0 + 1..far.0).map(View) {
            let give_up = |world: &Self| others.iter().any(|other| world.view_of(*other) > wanted);
            self.wait_for(latest, |world| want(world, wanted));
            let (since, min) = (self.now, self.timeouts(&others).0);
            if wanted.next() < far && self.wait_for(since + min - AGREEMENT_TIME / 4, give_up) {
                return self.verdict.fail(Invariant::TimeOutsFit, || {
                    format!("view {wanted} was abandoned before its new-view timeout of {min:?}")
                });
            }
        }
        // By then every replica has seen all view-change messages and waits for the new primary.
        self.run_until(self.now + AGREEMENT_TIME);
        // One member of the quorum is cut off before the next primary hears from it, so the absent replica must take its place.
        self.network.cut(gone, next);
        if !self.wait_for(latest, |world| want(world, far)) || next == away {
            return;
        }
        self.network.restore_links();
        self.isolate(gone);
        self.drop_filter = None;
        let met = self.wait_for(self.now + Duration::from_millis(900), |world| {
            let rest = world.backups_of(gone);
            rest.iter().all(|id| world.is_active(*id) && world.view_of(*id) == far)
        });
        if !met {
            self.fail_stuck(Invariant::ViewsMeet);
        }
    }
}
