//! Twins testing (Bano et al., OPODIS 2021): one or two replicas each run as two honest processes that share a key.
//!
//! No process lies, but the two copies contradict each other when a partition gives them different inputs. Scenarios are enumerated
//! rather than drawn. Each names the twins and, for each round, a network partition and its duration.
//!
//! There are 8.7 * 10^20 scenarios: 4 to 7 replicas; every set of up to f twins, so that a twin is the primary
//! of view 0, 1, 2 or none of them; 2 to 5 rounds; and for each round a partition of all processes into up to 3 groups that lasts
//! 0.4, 0.8 or 1.5 seconds. Any range of consecutive indices is spread over the whole space.

mod space;
#[cfg(test)]
mod tests;

pub(crate) use space::{Round, TwinsScenario};

use crate::plan::Plan;
use crate::run::{Outcome, run_catching_panics};
use crate::world::World;
use crate::world::event::Event;
use crate::world::network::Network;
use crate::world::process::Process;
use pbft_crypto::seeded::Rng;
use pbft_message::Parameters;
use pbft_protocol::agreement::Limits;
use std::time::Duration;

const CLIENTS: u32 = 2;
/// The number of requests per client while the network is partitioned.
const REQUESTS: u64 = 4;
/// How long before the end of a round clients submit again. This is about one agreement, so the next partition finds some replicas
/// prepared and others not.
const LATE_REQUEST_LEAD: Duration = Duration::from_millis(4);
/// The message loss in a quarter of the scenarios, until the network heals.
const LOSS_PERMILLE: u64 = 100;
/// Maximum time for all replicas to finish startup recovery.
const STARTUP_TIME: Duration = Duration::from_secs(1);

/// Runs the Twins scenario with this index. With `verbose`, the outcome includes a readable trace.
pub fn run_twins(index: u64, verbose: bool) -> Outcome {
    TwinsScenario::number(index).run(index, verbose)
}

impl TwinsScenario {
    /// The scenario with this index. All indices below the number of scenarios give different scenarios.
    fn number(index: u64) -> Self {
        space::scenario(index)
    }

    /// Runs each round and then checks liveness with the twins still running. `seed` determines only delays and losses.
    fn run(&self, seed: u64, verbose: bool) -> Outcome {
        let mut plan = self.plan();
        plan.network.loss = if Rng::new(seed ^ 0x5EED_0F9B_F700_0009).percent(25) { LOSS_PERMILLE } else { 0 };
        self.run_with_plan(plan, seed, verbose)
    }

    fn run_with_plan(&self, plan: Plan, seed: u64, verbose: bool) -> Outcome {
        let mut ids: Vec<u32> = (0..self.replicas).collect();
        ids.extend(&self.twins);
        let mut world = World::new(seed, plan, &ids, |id| self.twins.contains(&id), verbose);
        // Offset the clocks, so that two copies that propose at the same time propose different batches.
        for (error, copy) in (1..).zip(world.processes.iter_mut().skip(self.replicas as usize)) {
            copy.wall_error = error * 7;
        }
        run_catching_panics(seed, &mut world, |world| self.run_phases(world))
    }

    fn run_phases(&self, world: &mut World) {
        world.trace.note(Duration::ZERO, || format!("{self:?}"));
        for process in 0..world.processes.len() as u32 {
            world.schedule(Duration::from_micros(u64::from(process) * 100), Event::Start { process });
        }
        // A starting replica accepts no proposal until a quorum has answered it (R16), so an early partition would stall both
        // sides.
        world.wait_for(STARTUP_TIME, |world| world.processes.iter().all(Process::participates));
        for (number, round) in (0..).zip(&self.rounds) {
            world.trace.event(world.now, [13, number, 0], &[], || format!("round {number}: {round:?}"));
            round.split(number, &mut world.network);
            let end = world.now + Duration::from_millis(round.millis);
            self.submit_requests(world, number * 2);
            world.run_until(end - LATE_REQUEST_LEAD);
            self.submit_requests(world, number * 2 + 1);
            world.run_until(end);
        }
        world.heal();
        world.check_liveness();
        world.expect_evidence_everywhere();
        world.expect_accurate_audit();
    }

    /// Gives each client its share of requests for this occasion: the start of a round, or shortly before its end.
    fn submit_requests(&self, world: &mut World, occasion: u64) {
        let occasions = self.rounds.len() as u64 * 2;
        for client in 0..CLIENTS {
            // Stagger the clients.
            let due = |occasion: u64| REQUESTS * (occasion + u64::from(client)) / occasions;
            world.clients[client as usize].remaining += due(occasion + 1) - due(occasion);
            world.schedule_submit(client);
        }
    }

    fn plan(&self) -> Plan {
        Plan {
            parameters: Parameters {
                checkpoint_interval: 4,
                log_window: 8,
                requests_in_flight: 32,
                max_request_bytes: 4096,
                max_operations: 16,
                max_batch_bytes: 16_384,
                max_clients: 64,
                max_cached_result_bytes: 1 << 20,
                first_threshold: None,
            },
            limits: Limits {
                pipeline: 2,
                batch_requests: 2,
                execution_lag: 8,
                pending_requests: 1024,
                pending_bytes: 1 << 20,
                body_bytes: 8 << 20,
            },
            clients: CLIENTS,
            safety: Duration::from_millis(self.rounds.iter().map(|round| round.millis).sum()),
            ..Plan::calm(self.replicas)
        }
    }
}

impl Round {
    fn split(&self, number: u64, network: &mut Network) {
        network.restore_links();
        let members = |group: u8| (0..).zip(&self.groups).filter(move |(_, its)| **its == group).map(|(process, _)| process);
        let count = self.groups.iter().max().map_or(0, |highest| highest + 1);
        let groups: Vec<Vec<u32>> = (0..count).map(|group| members(group).collect()).collect();
        network.separate(&groups);
        // Each client joins a different group in each round, so the two copies of a replica receive different requests.
        for client in 0..CLIENTS {
            let own = (u64::from(client) + number) % groups.len() as u64;
            let foreign = (0..).zip(&groups).filter(|(group, _)| *group != own).flat_map(|(_, group)| group);
            foreign.for_each(|process| network.cut_client(client, *process));
        }
    }
}
