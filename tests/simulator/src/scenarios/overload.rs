//! Tests that more load never means less work (R2), on replicas whose signatures are so slow that a few clients overload them.

use crate::plan::Plan;
use crate::run::start_all;
use crate::world::World;
use std::time::Duration;

/// About 64 times as slow as a real processor. The batches are smaller by as much, and so take their real time.
const SIGNATURE_TIME: Duration = Duration::from_millis(2);
const BATCH_REQUESTS: usize = 16;
const CLIENTS: u32 = 4;
/// With this many requests of each client in flight, the replicas are always busy.
const SATURATING: u64 = 16;
const WARM_UP: Duration = Duration::from_secs(2);

/// The requests that are answered in `length`, and the copies of each that the replicas receive from the clients.
fn work(seed: u64, replicas: u32, in_flight: u64, length: Duration) -> (f64, f64) {
    let mut plan = Plan::calm(replicas);
    plan.signature_time = SIGNATURE_TIME;
    plan.limits.batch_requests = BATCH_REQUESTS;
    plan.clients = CLIENTS;
    plan.requests = 1_000_000;
    plan.in_flight = in_flight;
    plan.think_micros = 100;
    let mut world = World::new(seed, plan, &Vec::from_iter(0..replicas), |_| false, false);
    world.healed = true;
    start_all(&mut world);
    let [before, after] = [WARM_UP, WARM_UP + length].map(|end| {
        world.run_until(end);
        let answered: u64 = world.clients.iter().map(|client| client.ended_calls).sum();
        let received: u64 = world.processes.iter().map(|process| process.ingress.client_frames).sum();
        (answered as f64, received as f64)
    });
    assert_eq!(world.verdict.violation(), None);
    assert_eq!(world.checker().suspicion_count(), 0, "with {in_flight} in flight");
    let answered = after.0 - before.0;
    (answered, (after.1 - before.1) / answered)
}

fn check_overload(seed: u64, replicas: u32, length: Duration) {
    let (peak, _) = work(seed, replicas, SATURATING, length);
    let (answered, copies) = work(seed, replicas, 16 * SATURATING, length);
    assert!(answered >= 0.9 * peak && copies < 1.5, "seed {seed}: {answered} of {peak} requests, with {copies} copies of each");
}

#[test]
fn r02_sixteen_times_the_load_that_saturates_a_cluster_hardly_lowers_its_throughput() {
    check_overload(0, 4, Duration::from_secs(2));
}

#[test]
#[ignore = "simulates several terms"]
fn r02_an_overloaded_cluster_keeps_its_throughput_while_the_primaries_take_turns() {
    for (seed, replicas) in [(1, 4), (2, 7)] {
        check_overload(seed, replicas, Duration::from_secs(14));
    }
}
