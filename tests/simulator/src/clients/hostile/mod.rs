//! Clients of hostile accounts. They send any command under any login, and ask single replicas for what they may not have (R28).

mod commands;
mod probes;
mod thief;

pub use commands::{draw as draw_hostile_commands, draw_login};

use super::Purpose;
use crate::world::World;
use pbft_services::kv::Invocation;

const COMMANDS_PER_ROUND: usize = 8;

impl World {
    pub(super) fn tend_hostile(&mut self, id: u32) {
        let client = &mut self.clients[id as usize];
        if client.hostile_rounds == 0 || client.calls > client.ended_calls + 2 {
            return;
        }
        client.hostile_rounds -= 1;
        let (name, has_policy) = (client.session.client(), self.history.reference.store.model.access.revision > 0);
        if !has_policy || self.rng.percent(35) {
            self.submit_policy(id);
        }
        if !has_policy {
            return;
        }
        for _ in 0..COMMANDS_PER_ROUND {
            let (clock, model) = (self.client_clock(), &self.history.reference.store.model);
            let login = commands::draw_login(&mut self.rng, &model.access, name);
            for command in commands::draw(&mut self.rng, model, name, clock) {
                self.call(id, Invocation { login: login.clone(), command }.encode().into(), Purpose::Workload);
            }
        }
        self.use_stolen_key(id);
        if self.rng.percent(15) {
            self.suspend_stolen_key(id);
        }
        self.probe_a_replica(id);
    }
}
