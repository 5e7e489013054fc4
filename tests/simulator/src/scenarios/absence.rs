//! Scenarios in which a replica is cut off for a while and must catch up (R9, R14, R23).

use crate::checks::Invariant;
use crate::scenarios::support::{AGREEMENT_TIME, CLIENT_RETRY, RETRANSMIT_TIME, SETTLING_TIME};
use crate::world::World;
use std::time::Duration;

impl World {
    pub(super) fn short_absence(&mut self) {
        let (before, client, away) = (self.checker().suspicion_count(), self.honest_client(), self.backups()[0]);
        let (installed, first) = (self.checker().installs(), self.history.reference.through());
        self.isolate(away);
        let end = self.now + Duration::from_millis(250);
        let (interval, window) = (self.members().parameters.checkpoint_interval, self.members().parameters.log_window);
        for _ in 1..(window - interval).min(16) {
            self.submit_one(client);
            if !self.wait_for(end, Self::are_clients_done) {
                break;
            }
        }
        // The replicas' clock reports take batches too, for example while the store frees space.
        let has_missed_more = self.history.reference.through().above(first) >= window - interval;
        self.network.restore_links();
        self.expect_answer(client, self.now + AGREEMENT_TIME, "while one replica was cut off");
        // The replica learns of a checkpoint before it receives the batches that the checkpoint covers.
        for _ in 0..interval {
            self.submit_one(client);
            self.expect_answer(client, self.now + AGREEMENT_TIME, "after one replica was cut off");
        }
        let began = self.now;
        let has_converged = self.wait_for(began + RETRANSMIT_TIME, Self::have_converged);
        let has_left_window = self.history.reference.through().above(first) > window;
        // Peers discard large batches earlier, and then the replica must fetch a state.
        let tight = self.plan.value_bytes > 0 || has_missed_more || has_left_window;
        if !(has_converged || (tight && self.wait_for(began + SETTLING_TIME * 2, Self::have_converged))) {
            self.fail_stuck(Invariant::LaggardsCatchUp);
        }
        let installs = self.checker().installs() - installed;
        if installs == 0 {
            self.expect_no_suspicion(before, "a replica was cut off briefly");
        } else if !tight {
            self.verdict.fail(Invariant::LaggardsCatchUp, || {
                "a replica fetched a state although its peers still served every batch that it missed".to_owned()
            });
        }
    }

    pub(super) fn long_absence(&mut self) {
        let window = self.members().parameters.log_window;
        if window > 16 {
            return self.short_absence();
        }
        let (client, away) = (self.honest_client(), self.backups()[0]);
        self.isolate(away);
        self.restrict_client(client, &[away]);
        self.submit_one(client);
        self.run_until(self.now + CLIENT_RETRY);
        self.network.restore_client(client);
        for _ in 0..=window * 2 + self.members().parameters.checkpoint_interval {
            self.expect_answer(client, self.now + AGREEMENT_TIME * 10, "while one replica was cut off");
            self.submit_one(client);
        }
        self.expect_answer(client, self.now + AGREEMENT_TIME * 10, "while one replica was cut off");
        self.network.restore_links();
        if !self.wait_for(self.now + SETTLING_TIME * 4, Self::have_converged) {
            self.fail_stuck(Invariant::LaggardsCatchUp);
        }
    }
}
