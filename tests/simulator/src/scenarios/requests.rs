//! Scenarios in which a request is relayed, delayed or lost on its way (R2, R3, R10, R23).

use crate::checks::Invariant;
use crate::scenarios::support::{AGREEMENT_TIME, CLIENT_RETRY, RETRANSMIT_TIME, SETTLING_TIME};
use crate::world::World;
use pbft_message::Message;
use std::cell::OnceCell;
use std::time::Duration;

/// The number of requests that the client submits while the primary receives none.
const REQUESTS_IN_A_ROW: u64 = 4;

impl World {
    pub(super) fn one_backup_reachable(&mut self) {
        let (before, backup, client) = (self.checker().suspicion_count(), self.backups()[0], self.honest_client());
        self.restrict_client(client, &[backup]);
        self.submit_one(client);
        // The reply must come before half the timeout, when the backup would remind the primary anyway.
        self.expect_answer(client, self.now + CLIENT_RETRY + Duration::from_millis(100), "that reached one backup");
        self.expect_no_suspicion(before, "a client could reach only one backup");
    }

    /// The other backups learn of the second request when the first is ordered, and all replace the primary (R2).
    pub(super) fn second_request_dropped(&mut self) {
        if self.plan.value_bytes > 0 {
            return;
        }
        let (view, primary, backups, client) = (self.view_of(0), self.primary(), self.backups(), self.honest_client());
        let max = self.patience();
        let first = OnceCell::new();
        self.drop_messages(move |to, message| {
            to == primary
                && matches!(message, Message::Request(request) if *first.get_or_init(|| request.timestamp) != request.timestamp)
        });
        self.restrict_client(client, &backups[..1]);
        self.submit_to_all(client);
        // Timestamps come from the clock, so it must advance between the requests.
        self.run_until(self.now + Duration::from_micros(1));
        self.submit_to_all(client);
        self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME * 2);
    }

    pub(super) fn lost_relay(&mut self) {
        let (before, backups, client) = (self.checker().suspicion_count(), self.backups(), self.honest_client());
        let primary = self.primary();
        let (min, max) = self.timeouts(&backups);
        let half = max / 2;
        self.restrict_client(client, &backups[..1]);
        backups.iter().for_each(|backup| self.network.cut(*backup, primary));
        self.submit_one(client);
        // The backup receives the request at once, or when the client retries.
        let latest = self.now + CLIENT_RETRY;
        let holds = |world: &Self, backup: u32| {
            world.processes[backup as usize].running.as_ref().is_some_and(|running| running.replica.held().requests > 0)
        };
        while !holds(self, backups[0]) && self.now < latest {
            self.run_until(self.now + Duration::from_millis(1));
        }
        let due = self.now + half + AGREEMENT_TIME;
        // The backup may relay it again once it is overdue (R18), and that is lost too.
        self.run_until(self.now + min / 4);
        // All backups must hold the request, so that they replace the primary if it never orders it.
        if !backups.iter().all(|backup| holds(self, *backup)) {
            return self
                .verdict
                .fail(Invariant::RequestsAreAnswered, || "a backup did not relay a request to all other backups".into());
        }
        backups.iter().for_each(|backup| self.network.restore_link(*backup, primary));
        self.expect_answer(client, due, "whose relay was lost");
        self.expect_no_suspicion(before, "a relayed request was lost");
    }

    pub(super) fn relay_to_next_primary(&mut self) {
        let (client, primary, view) = (self.honest_client(), self.primary(), self.view_of(0));
        let next = self.members().primary(view.next()).0;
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
            // The reply must come before a backup relays the request again because it is overdue (R18).
            let at_once = self.plan.timing.base_timeout / 20;
            self.expect_answer(client, self.now + at_once, "that the old primary did not order");
        }
    }

    pub(super) fn requests_dropped(&mut self) {
        let (view, client, primary) = (self.view_of(0), self.honest_client(), self.primary());
        let backups = self.backups_of(primary);
        let (min, max) = self.timeouts(&backups);
        // The scenario needs several requests in flight and an exactly known timeout.
        if self.plan.in_flight < REQUESTS_IN_A_ROW || min != max {
            return;
        }
        let deadline = self.now + CLIENT_RETRY + self.patience() + AGREEMENT_TIME;
        self.restrict_client(client, &backups);
        self.drop_messages(|_, message| matches!(message, Message::Request(_)));
        let is_left = |world: &Self| backups.iter().any(|backup| world.view_of(*backup) > view);
        // Later requests must not restart the timer of the first (R10).
        for _ in 0..REQUESTS_IN_A_ROW {
            self.submit_one(client);
            if self.wait_for(self.now + max / 2, is_left) {
                break;
            }
        }
        self.expect_view_change(view, primary, deadline);
    }

    pub(super) fn omitted_proposal(&mut self) {
        let (view, primary, client) = (self.view_of(0), self.primary(), self.honest_client());
        let next = self.members().primary(view.next()).0;
        let Some(holder) = self.backups().into_iter().find(|backup| *backup != next) else { return };
        let max = self.timeouts(&self.backups_of(primary)).1;
        self.restrict_client(client, &[primary]);
        self.backups_of(primary).into_iter().filter(|id| *id != holder).for_each(|id| self.network.cut(primary, id));
        self.submit_one(client);
        // The client may try another replica first.
        self.run_until(self.now + CLIENT_RETRY + Duration::from_millis(30));
        self.isolate(primary);
        if self.expect_view_change(view, primary, self.now + max + AGREEMENT_TIME) {
            self.expect_answer(client, self.now + AGREEMENT_TIME, "whose proposal the new view omitted");
        }
    }

    pub(super) fn dropped_message_type(&mut self) {
        let client = self.honest_client();
        let before = self.checker().suspicion_count();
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
            // Checkpoints are being dropped: the log is padded to the next one, and no further until that is stable.
            let boundary = self.next_checkpoint();
            self.run_until_padded(Duration::from_millis(1300));
            self.expect_nothing_beyond(boundary);
        }
        self.drop_filter = None;
        self.expect_answer(client, self.now + RETRANSMIT_TIME, "for which one type of message was lost");
        self.expect_no_suspicion(before, "one type of message was lost");
        self.missed_checkpoint(client);
    }

    /// One backup executes up to a checkpoint, but only the others see it become stable. It then needs their certificate (R23).
    fn missed_checkpoint(&mut self, client: u32) {
        let backup = self.backups()[0];
        self.drop_messages(move |to, message| to == backup && matches!(message, Message::Checkpoint(_) | Message::Stable(_)));
        self.submit_one(client);
        self.run_until_padded(SETTLING_TIME);
    }

    /// A power failure while the log is full and waits for a checkpoint that all replicas have signed (R9).
    pub(super) fn lost_checkpoints(&mut self) {
        let client = self.honest_client();
        // Large requests reach the memory limit before the log is full, so agreement would stall earlier.
        if self.plan.value_bytes > 0 {
            return;
        }
        self.drop_messages(|_, message| matches!(message, Message::Checkpoint(_)));
        for _ in 0..self.members().parameters.log_window {
            self.submit_one(client);
            // The log is full earlier if clock reports take batches too.
            if !self.wait_for(self.now + AGREEMENT_TIME, Self::are_clients_done) {
                break;
            }
        }
        self.run_until(self.now + Duration::from_millis(600));
        (0..self.replica_count()).for_each(|process| self.crash(process));
        self.drop_filter = None;
    }

    pub(super) fn fast_clock(&mut self) {
        let (before, client, primary) = (self.checker().suspicion_count(), self.honest_client(), self.primary());
        let ahead = self.plan.timing.clock_drift.as_micros() as i64 + 100_000;
        self.processes[primary as usize].wall_error = ahead;
        self.submit_one(client);
        self.expect_answer(client, self.now + Duration::from_millis(100) + AGREEMENT_TIME, "proposed with a future time");
        self.processes[primary as usize].wall_error = 0;
        self.expect_no_suspicion(before, "the primary's clock was slightly ahead");
        // The agreed time is now ahead of all clocks. Let them catch up.
        self.run_until(self.now + Duration::from_millis(200));
    }
}
