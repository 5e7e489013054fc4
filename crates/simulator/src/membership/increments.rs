//! The workload of the membership runs: clients increment a counter and check their results.

use super::service::{Counter, INCREMENT, read_result};
use crate::checks::Invariant;
use crate::cluster::{Lie, Workload, World};
use pbft_byzantine::Strategy;
use pbft_message::{SequenceNumber, Timestamp, codec};
use pbft_protocol::session::Accepted;
use pbft_random::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The requests that each client sends after the faults have stopped.
const FINAL_REQUESTS: u32 = 2;
const STRATEGIES: [Strategy; 8] = [
    Strategy::Equivocate,
    Strategy::DoubleVote,
    Strategy::Mute,
    Strategy::MutePrimary,
    Strategy::HoleMaker,
    Strategy::WindowRacer,
    Strategy::BodyWithholder,
    Strategy::Belated,
];

pub struct Increments {
    /// The highest count that any replica has reached.
    highest: Arc<AtomicU64>,
    /// For each increment in flight, the highest count that any client had seen when it was sent.
    seen: BTreeMap<(usize, Timestamp), u64>,
    /// The count, sequence number and service version in each result.
    results: Vec<(u64, SequenceNumber, u32)>,
    /// The number of final requests that each client has yet to send.
    final_requests: Vec<u32>,
}

impl Increments {
    pub fn new(clients: usize) -> Self {
        Self { highest: Arc::default(), seen: BTreeMap::new(), results: Vec::new(), final_requests: vec![FINAL_REQUESTS; clients] }
    }

    /// Checks that the increments returned 1, 2, 3 and so on, each under the service version of its epoch.
    pub fn expect_exact_counts(World { workload, checks, .. }: &mut World<Self>) {
        workload.results.sort_unstable();
        for (expected, &(count, sequence, version)) in (1..).zip(&workload.results) {
            checks.expect(count == expected, Invariant::ExecutedOnceInOrder, || format!("increment {expected} returned {count}"));
            let in_effect = checks.chain.after(sequence.minus(1)).head().service_version();
            checks.expect(version == in_effect, Invariant::AnswersAreRight, || format!("version {version} ran at {sequence}"));
        }
    }
}

impl Workload for Increments {
    type Service = Counter;

    fn service(&self) -> Counter {
        Counter::new(self.highest.clone())
    }

    fn draw_lie(rng: &mut Rng) -> Lie {
        let strategy = if rng.percent(35) { Strategy::WrongReplier } else { rng.pick(&STRATEGIES) };
        Lie { strategy: Some(strategy), ..Lie::default() }
    }

    fn tend_client(world: &mut World<Self>, client: usize) {
        let seen = world.workload.results.iter().map(|(count, ..)| *count).max().unwrap_or(0);
        let is_final = world.healed && world.workload.final_requests[client] > 0 && world.clients[client].in_flight.is_empty();
        if (is_final || (!world.healed && client > 0 && world.rng.percent(60)))
            && let Some(timestamp) = world.send_request(client, INCREMENT.to_vec())
        {
            world.workload.final_requests[client] -= u32::from(is_final);
            world.workload.seen.insert((client, timestamp), seen);
        }
    }

    fn on_result(world: &mut World<Self>, client: usize, accepted: Accepted) {
        let seen = world.workload.seen.remove(&(client, accepted.timestamp)).expect("only requests in flight complete");
        let (count, version): (u64, u32) = codec::decode(&accepted.results[0]).unwrap_or_default();
        world.checks.expect(count > seen, Invariant::Linearizable, || format!("client {client} got {count} after {seen}"));
        world.workload.results.push((count, accepted.sequence, version));
    }

    fn draw_read(_: &mut Rng) -> Vec<u8> {
        Vec::new()
    }

    fn revision(&self) -> u64 {
        self.highest.load(Ordering::Relaxed)
    }

    fn is_result(&self, _: &[u8], result: &[u8], revision: u64) -> bool {
        result == read_result(revision)
    }

    fn unfinished(world: &World<Self>) -> Option<(Invariant, String)> {
        let client = world.workload.final_requests.iter().position(|left| *left > 0)?;
        Some((Invariant::RequestsAreAnswered, format!("client {client} still waits")))
    }
}
