//! Scenarios in which the primary is silent (R10) or slow (R18) and the backups must replace it.

use crate::checks::Invariant;
use crate::scenarios::support::{AGREEMENT_TIME, CLIENT_RETRY, HEARTBEAT_INTERVAL, RETRANSMIT_TIME, SETTLING_TIME};
use crate::world::World;
use crate::world::event::Event;
use pbft_byzantine::{Context, Strategy};
use pbft_message::{Message, SequenceNumber, Status, View};
use pbft_protocol::agreement::Replica;
use std::time::Duration;

/// The interval between the requests of a client that submits one at a time.
const REQUEST_INTERVAL: Duration = Duration::from_millis(100);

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
        let deaf = &backups[..self.members().max_faulty()];
        deaf.iter().for_each(|backup| self.network.cut(primary, *backup));
        self.run_until(self.now + self.patience() + SETTLING_TIME);
        if self.highest_view() > view {
            self.verdict.fail(Invariant::NoNeedlessViewChange, || {
                format!("the primary of view {view} was replaced although only f replicas could not hear it")
            });
        }
    }

    /// The wishes of f replicas, told to f backups only, move nobody. With one more wish, all must leave together (R10).
    pub(super) fn partial_wishes(&mut self) {
        let (view, primary, backups) = (self.view_of(0), self.primary(), self.backups());
        let faulty = self.members().max_faulty();
        let (deaf, liars, told) = (backups[0], &backups[1..=faulty], &backups[faulty + 1..=faulty * 2]);
        for &from in liars {
            let Some(running) = &self.processes[from as usize].running else { return };
            let frame = self.frame(from, &running.core, &Message::Suspect { view });
            told.iter().for_each(|&to| self.schedule(Duration::ZERO, Event::Frame { from, to, frame: frame.clone() }));
        }
        let before = self.checker().suspicion_count();
        self.run_until(self.now + AGREEMENT_TIME);
        self.expect_no_suspicion(before, "f replicas wished for the next view");
        self.network.cut(primary, deaf);
        self.expect_view_change(view, primary, self.now + self.highest_timeout() + AGREEMENT_TIME);
    }

    /// Checks that a correct primary keeps its view for a whole term, and then leaves it only if the epoch rotates (R10).
    pub(super) fn rotation(&mut self) {
        let (before, client) = (self.checker().suspicion_count(), self.honest_client());
        // The first term may have begun already.
        self.request_until_view_changes(client);
        let (view, began) = (self.highest_view(), self.now);
        self.request_until_view_changes(client);
        let (lasted, has_changed) = (self.now - began, self.highest_view() > view);
        let is_fair = has_changed == self.checker().rotates() && lasted + REQUEST_INTERVAL >= self.term();
        self.verdict.expect(is_fair, Invariant::PrimariesTakeTurns, || {
            format!("view {view} has lasted {lasted:?}, and the replicas are now in view {}", self.highest_view())
        });
        self.expect_no_suspicion(before, "a term ended");
        self.expect_rotation_to_stop();
    }

    /// A term starts with its view's first work, so only the last request and its padding can end a view.
    fn expect_rotation_to_stop(&mut self) {
        self.reconverge();
        let last = self.checker().last_with_requests();
        self.run_until(self.now + self.term_limit());
        let view = self.highest_view();
        self.run_until(self.now + self.term_limit() + AGREEMENT_TIME);
        // The replicas' clock reports are work too.
        let is_resting = self.highest_view() == view || self.checker().last_with_requests() > last;
        self.verdict.expect(is_resting, Invariant::RestsWithoutWork, || format!("an idle cluster has left view {view}"));
    }

    /// Lets a client submit one request at a time, for at most a term.
    fn request_until_view_changes(&mut self, client: u32) {
        let (view, latest) = (self.highest_view(), self.now + self.term_limit() + CLIENT_RETRY + AGREEMENT_TIME);
        while self.highest_view() == view && self.now < latest {
            if self.clients[client as usize].is_idle() {
                self.submit_to_all(client);
            }
            self.run_until(self.now + REQUEST_INTERVAL);
        }
    }

    pub(super) fn primary_restart(&mut self) {
        // After a full rotation the restarted replica is primary again.
        let full_rotation = self.rng.percent(50);
        let rounds = if full_rotation { self.replica_count() } else { 1 };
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

    /// A consistently slow primary must be replaced after its term, even though no single request times out (R18).
    pub(super) fn delayed_proposals(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let backups = self.backups_of(primary);
        // The strategy delays by half of the timeout that it is given. That strains the backups, but is within their patience.
        let timeout = self.highest_timeout();
        self.age_view();
        let node = &self.processes[primary as usize];
        let Some(seat) = node.running.as_ref().map(|running| &running.core) else { return };
        let context = Context { authenticator: seat.authenticator.clone(), signer: node.signer(seat), seed: self.rng.next_u64() };
        self.processes[primary as usize].outbound = Some(Strategy::SlowPrimary.outbound_with_timeout(&context, timeout));
        self.restrict_client(client, &backups[..self.members().weak_quorum()]);
        self.request_until_view_changes(client);
        self.expect_view_change(view, primary, self.now + AGREEMENT_TIME);
        // Wait until the strategy has released all proposals.
        self.run_until(self.now + SETTLING_TIME);
        self.processes[primary as usize].outbound = None;
    }

    /// Serving another client does not excuse a primary for leaving one waiting (R18).
    pub(super) fn unfair_primary(&mut self) {
        let (view, primary) = (self.view_of(0), self.primary());
        let honest = self.plan.clients - self.plan.lying_clients;
        if honest < 2 {
            return;
        }
        let victim = self.honest_client();
        let (other, name) = ((victim + 1) % honest, self.clients[victim as usize].session.client());
        self.restrict_client(victim, &self.backups_of(primary));
        self.drop_messages(move |to, message| to == primary && matches!(message, Message::Request(of) if of.client == name));
        let latest = self.now + self.patience() + AGREEMENT_TIME * 2;
        self.submit_to_all(victim);
        self.request_until_view_changes(other);
        if self.now > latest {
            return self.fail_stuck(Invariant::SilentPrimariesAreLeft);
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
        let (entered, max) = (self.view_of(others[0]), self.term_limit());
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
        // A call takes several batches, so the next primary may have missed a checkpoint too. The others then pass it over.
        let must_lead = !self.plan.activities.has_program;
        if self.expect_view_change(view, primary, self.now + RETRANSMIT_TIME) && must_lead && self.view_of(next) != view.next() {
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
        if !self.expect_view_change(view, alone, self.now + CLIENT_RETRY + self.term_limit() + AGREEMENT_TIME) {
            return;
        }
        self.run_until(self.now + AGREEMENT_TIME / 4);
        // Cut off f other replicas, so that the quorum includes both replicas that hold a certificate.
        let faulty: Vec<u32> = others.into_iter().filter(|id| *id != third).take(genesis.max_faulty()).collect();
        let rest: Vec<u32> = (0..self.replica_count()).filter(|id| !faulty.contains(id)).collect();
        self.network.restore_links();
        self.network.separate(&[rest.clone(), faulty]);
        let latest = self.now + self.term_limit() + SETTLING_TIME;
        self.wait_for(latest, |world| rest.iter().any(|id| world.view_of(*id).0 > view.0 + 1));
        self.drop_filter = None;
        let entered = |world: &Self| rest.iter().all(|id| world.is_active(*id) && world.view_of(*id).0 > view.0 + 1);
        if !self.wait_for(latest, entered) {
            self.fail_stuck(Invariant::ViewsMeet);
        }
    }

    pub(super) fn late_join(&mut self) {
        let (primary, away) = (self.primary(), self.backups()[0]);
        let others = self.backups_of(away);
        self.isolate(away);
        self.drop_messages(|_, message| matches!(message, Message::NewView(_)));
        self.has_handed_over(primary);
        for _ in 0..2 {
            self.outlast_unopened_view(away);
        }
        // The next primary does not hear from one member of the quorum, so the absent replica must take its place.
        self.drop_messages(|_, message| matches!(message, Message::NewView(_) | Message::ViewChange(_)));
        self.outlast_unopened_view(away);
        let far = self.highest_view();
        let next = self.members().primary(far).0;
        let Some(gone) = others.into_iter().find(|other| *other != next).filter(|_| next != away) else { return };
        self.network.restore_links();
        self.isolate(gone);
        self.drop_filter = None;
        let met = self.wait_for(self.now + RETRANSMIT_TIME, |world| {
            let rest = world.backups_of(gone);
            rest.iter().all(|id| world.is_active(*id) && world.view_of(*id) == far)
        });
        if !met {
            self.fail_stuck(Invariant::ViewsMeet);
        }
    }

    /// Checks that the view that has just been requested is abandoned after the patience, and no sooner unless its primary is `away`.
    fn outlast_unopened_view(&mut self, away: u32) {
        let since = self.now;
        self.run_until(since + AGREEMENT_TIME / 4);
        let view = self.highest_view();
        if !self.wait_for(since + self.patience() + AGREEMENT_TIME, |world| world.highest_view() > view) {
            return self.fail_stuck(Invariant::SilentPrimariesAreLeft);
        }
        let elapsed = self.now - since;
        let is_patient = elapsed + AGREEMENT_TIME >= self.plan.timing.base_timeout * 2;
        self.verdict.expect(is_patient || self.members().primary(view).0 == away, Invariant::TimeOutsFit, || {
            format!("view {view} was abandoned after only {elapsed:?}")
        });
        self.run_until(self.now + AGREEMENT_TIME / 16);
    }
}
