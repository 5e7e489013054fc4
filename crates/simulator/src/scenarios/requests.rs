//! Requests that take a detour, or are held up on the way (R2, R3, R10, R23).

use crate::checks::Invariant;
use crate::scenarios::support::{AGREEMENT_TIME, CLIENT_RETRY, RETRANSMIT_TIME};
use crate::world::World;
use pbft_message::Message;
use std::cell::OnceCell;
use std::time::Duration;

/// Of a client that a primary neglects.
const REQUESTS_IN_A_ROW: u64 = 4;

impl World {
    pub(super) fn one_backup_reachable(&mut self) {
        let (before, backup, client) = (self.checker.suspicion_count(), self.backups()[0], self.honest_client());
        self.restrict_client(client, &[backup]);
        self.submit_one(client);
        // At half of its time the backup would remind the primary of it anyway.
        self.expect_answer(client, self.now + CLIENT_RETRY + Duration::from_millis(100), "that reached one backup");
        self.expect_no_suspicion(before, "a client reached one backup only");
    }

    /// The other backups learn of the second when the first is ordered, and all leave the primary (R2).
    pub(super) fn second_request_dropped(&mut self) {
        if self.plan.value_bytes > 0 {
            return;
        }
        let (view, primary, backups, client) = (self.view_of(0), self.primary(), self.backups(), self.honest_client());
        let max = self.timeouts(&backups).1;
        let first = OnceCell::new();
        self.drop_messages(move |to, message| {
            to == primary
                && matches!(message, Message::Request(request) if *first.get_or_init(|| request.timestamp) != request.timestamp)
        });
        self.restrict_client(client, &backups[..1]);
        self.submit_to_all(client);
        // Its clock makes its timestamps.
        self.run_until(self.now + Duration::from_micros(1));
        self.submit_to_all(client);
        self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME * 2);
    }

    pub(super) fn lost_relay(&mut self) {
        let (before, backups, client) = (self.checker.suspicion_count(), self.backups(), self.honest_client());
        let primary = self.primary();
        let (min, max) = self.timeouts(&backups);
        let half = max / 2;
        self.restrict_client(client, &backups[..1]);
        backups.iter().for_each(|backup| self.network.cut(*backup, primary));
        self.submit_one(client);
        // At once, or once the client has asked another one in vain.
        let latest = self.now + CLIENT_RETRY;
        let holds = |world: &Self, backup: u32| {
            world.processes[backup as usize].running.as_ref().is_some_and(|running| running.replica.held().requests > 0)
        };
        while !holds(self, backups[0]) && self.now < latest {
            self.run_until(self.now + Duration::from_millis(1));
        }
        let due = self.now + half + AGREEMENT_TIME;
        // It is passed on once more to be measured (R18), and that is lost too.
        self.run_until(self.now + min / 4);
        // All await it, so that the primary is left if it never orders it.
        if !backups.iter().all(|backup| holds(self, *backup)) {
            return self
                .checker
                .fail(Invariant::RequestsAreAnswered, || "a request that one backup has is not passed on to all".into());
        }
        backups.iter().for_each(|backup| self.network.restore_link(*backup, primary));
        self.expect_answer(client, due, "that a backup passed on in vain");
        self.expect_no_suspicion(before, "a request that was passed on was lost");
    }

    pub(super) fn relay_to_next_primary(&mut self) {
        let (client, primary, view) = (self.honest_client(), self.primary(), self.view_of(0));
        let next = self.authenticator.genesis().primary(view.next()).0;
        let Some(backup) = self.backups().into_iter().find(|backup| *backup != next) else { return };
        let max = self.timeouts(&self.backups_of(primary)).1;
        self.restrict_client(client, &[backup]);
        for process in self.backups_of(primary) {
            self.network.cut(process, primary);
            self.network.cut(process, next);
        }
        self.submit_one(client);
        self.run_until(self.now + CLIENT_RETRY + Duration::from_millis(30));
        self.isolate(primary);
        self.backups_of(primary).into_iter().for_each(|process| self.network.restore_link(process, next));
        if self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME) {
            // Before a backup passes it on to be measured (R18), a sixteenth of the time-out later.
            let at_once = self.plan.timing.base_timeout / 20;
            self.expect_answer(client, self.now + at_once, "that the old primary did not order");
        }
    }

    pub(super) fn requests_dropped(&mut self) {
        let (view, client, primary) = (self.view_of(0), self.honest_client(), self.primary());
        let backups = self.backups_of(primary);
        let (min, max) = self.timeouts(&backups);
        // The client has to have several in flight, and the time-outs must be known.
        if self.plan.in_flight < REQUESTS_IN_A_ROW || min != max {
            return;
        }
        let deadline = self.now + CLIENT_RETRY + max + AGREEMENT_TIME;
        self.restrict_client(client, &backups);
        self.drop_messages(|_, message| matches!(message, Message::Request(_)));
        let is_left = |world: &Self| backups.iter().any(|backup| world.view_of(*backup) > view);
        // Those that come later do not set the clock of the first anew (R10).
        for _ in 0..REQUESTS_IN_A_ROW {
            self.submit_one(client);
            if self.wait_for(self.now + max / 4, is_left) {
                break;
            }
        }
        self.expect_view_change(view, primary, deadline);
    }

    pub(super) fn omitted_proposal(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let next = self.authenticator.genesis().primary(view.next()).0;
        let Some(holder) = self.backups().into_iter().find(|backup| *backup != next) else { return };
        let max = self.timeouts(&self.backups_of(primary)).1;
        self.restrict_client(client, &[primary]);
        self.backups_of(primary).into_iter().filter(|id| *id != holder).for_each(|id| self.network.cut(primary, id));
        self.submit_one(client);
        // It may take another one for the primary at first.
        self.run_until(self.now + CLIENT_RETRY + Duration::from_millis(30));
        self.isolate(primary);
        if self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME) {
            self.expect_answer(client, self.now + AGREEMENT_TIME, "of a proposal that the new view left out");
        }
    }

    pub(super) fn dropped_message_type(&mut self) {
        let client = self.honest_client();
        let before = self.checker.suspicion_count();
        let kinds: [fn(&Message) -> bool; 4] = [
            |message| matches!(message, Message::PrePrepare { .. }),
            |message| matches!(message, Message::Prepare { .. }),
            |message| matches!(message, Message::Commit(_)),
            |message| matches!(message, Message::Checkpoint(_)),
        ];
        let is_of_kind = self.rng.pick(&kinds);
        self.drop_messages(move |_, message| is_of_kind(message));
        self.submit_one(client);
        self.run_until(self.now + Duration::from_millis(60));
        if self.are_clients_done() {
            // Of a checkpoint: the log is filled up to it first, and no further while it is not stable.
            let boundary = self.next_checkpoint();
            self.run_until(self.now + Duration::from_millis(1300));
            self.expect_nothing_beyond(boundary);
        }
        self.drop_filter = None;
        self.expect_answer(client, self.now + RETRANSMIT_TIME, "of which one message was lost");
        self.expect_no_suspicion(before, "one message was lost");
    }

    /// A power cut where the log is full, and waits for a checkpoint that all have signed (R9).
    pub(super) fn lost_checkpoints(&mut self) {
        let client = self.honest_client();
        // Large requests fill the memory before the log, and agreement waits for a checkpoint earlier.
        if self.plan.value_bytes > 0 {
            return;
        }
        self.drop_messages(|_, message| matches!(message, Message::Checkpoint(_)));
        for _ in 0..self.plan.parameters.log_window {
            self.submit_one(client);
            self.wait_for(self.now + AGREEMENT_TIME, Self::are_clients_done);
        }
        self.run_until(self.now + Duration::from_millis(600));
        (0..self.plan.replicas).for_each(|process| self.crash(process));
        self.drop_filter = None;
    }

    pub(super) fn fast_clock(&mut self) {
        let (before, client, primary) = (self.checker.suspicion_count(), self.honest_client(), self.primary());
        let ahead = self.plan.timing.clock_drift.as_micros() as i64 + 100_000;
        self.processes[primary as usize].wall_error = ahead;
        self.submit_one(client);
        self.expect_answer(client, self.now + Duration::from_millis(100) + AGREEMENT_TIME, "that waits for its time");
        self.processes[primary as usize].wall_error = 0;
        self.expect_no_suspicion(before, "a primary's clock was a little ahead");
        // From now on times may lie ahead by more than a clock does: no two drills of this kind.
        self.run_until(self.now + Duration::from_millis(200));
    }
}
