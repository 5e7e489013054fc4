//! Tests with clusters of real replica processes. They share one binary, so that they build once and run in parallel.
//! `cargo test -p pbft-tests byzantine` runs the tests of one file.
//!
//! No test may depend on the machine's speed. Wait for a condition instead of sleeping, and leave latency to the benchmarks.

// A panic fails the test.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod access;
mod amnesia;
mod bad_input;
mod byzantine;
mod catching_up;
mod check;
mod crashes;
mod damage;
mod doctor;
mod durability;
mod fail_points;
mod fast_path;
mod full_disk;
mod hosts;
mod http;
mod links;
mod logs;
mod lost_files;
mod normal;
mod pauses;
mod ports;
mod reads;
mod requests;
mod rolling;
mod rotation;
mod signer;
mod stalls;
mod start;
mod store;
mod stored_data;
mod upgrade;

use pbft_client::Client;
use pbft_message::{ReplicaId, ReplicaReport, View};
use pbft_tests::{Agreement, History, Load, Network, Plan, eventually};
use std::time::Duration;

const fn replica(number: u32) -> ReplicaId {
    ReplicaId(number)
}

/// The client that queries the replicas' status. It is not part of the load.
const OBSERVER: usize = 4;

/// A base timeout that no test reaches. A test that uses it sees no rotation and no spurious view change, and hangs if
/// progress needs a timeout.
const NEVER: Duration = Duration::from_secs(3600);

/// A plan for four replicas with this base timeout.
fn plan_with_timeout(timeout: Duration) -> Plan {
    let mut plan = Plan::of(4);
    plan.timing.base_timeout = timeout;
    plan.timing.max_timeout = plan.timing.max_timeout.max(timeout * 8);
    plan
}

/// Starts a cluster, an observer and a load with this seed, and waits until the load has `answers` answers.
async fn start_under_load(plan: &Plan, seed: u64, answers: usize) -> (Network, Client, Load) {
    let network = Network::started(plan).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, seed);
    load.wait_for_answers(answers).await;
    (network, observer, load)
}

/// Waits until a replica is active in a view above `view`.
async fn wait_for_view_above(network: &Network, observer: &Client, id: ReplicaId, view: View) {
    let entered = |report: &ReplicaReport| (report.active && report.view > view).then_some(());
    network.wait_for_report(observer, id, "entered a higher view", entered).await;
}

/// Waits for a replica's status report.
async fn report_of(network: &Network, observer: &Client, id: ReplicaId) -> ReplicaReport {
    network.wait_for_report(observer, id, "responds", |report| Some(report.clone())).await
}

/// The highest view of the replicas that respond.
async fn highest_view(network: &Network, observer: &Client) -> View {
    eventually("a replica responds", async || network.reports(observer).await.values().map(|report| report.view).max()).await
}

/// Each replica's count of view changes, which leaves out rotation. All replicas must be running.
async fn view_changes(network: &Network, observer: &Client) -> Vec<u64> {
    let mut counts = Vec::new();
    for id in network.ids() {
        counts.push(report_of(network, observer, id).await.view_changes);
    }
    counts
}

/// Kills the primary, waits until all others have replaced it as faulty, and returns it. If its term ended first, it is started
/// again with these environment variables, and the next primary is killed.
async fn replace_primary(network: &mut Network, observer: &Client, variables: &[(&str, &str)]) -> ReplicaId {
    loop {
        let before = view_changes(network, observer).await;
        let view = highest_view(network, observer).await;
        let primary = network.genesis.primary(view);
        network.kill(primary);
        let mut is_replaced = true;
        for id in network.others(primary) {
            wait_for_view_above(network, observer, id, view).await;
            is_replaced &= report_of(network, observer, id).await.view_changes > before[id.0 as usize];
        }
        if is_replaced {
            return primary;
        }
        network.start_with(primary, variables);
        http::wait_until_ready(network).await;
    }
}

/// Waits until a replica's text log contains an event with this name.
async fn wait_for_event(network: &Network, id: ReplicaId, event: &str) {
    let field = format!("event=\"{event}\"");
    eventually(&format!("replica {id} logs {event}"), async || network.log(id).contains(&field).then_some(())).await;
}

/// The final check for a cluster of honest replicas: [`assert_healthy_among`] all of them, and nobody is accused.
async fn assert_healthy(network: &Network, observer: &Client, history: History) -> Agreement {
    let agreement = assert_healthy_among(network, observer, history, &network.ids()).await;
    network.assert_no_evidence(observer).await;
    agreement
}

/// The final check after crashes: stops the load, runs [`assert_healthy`], and audits the journals.
async fn finish_and_audit(network: &mut Network, observer: &Client, load: Load) {
    assert_healthy(network, observer, load.finish().await).await;
    network.audit_journals();
}

/// Asserts that the clients' history is linearisable and that the `honest` replicas agree on their state.
async fn assert_healthy_among(network: &Network, observer: &Client, history: History, honest: &[ReplicaId]) -> Agreement {
    network.check_history(observer, history).await;
    network.wait_for_agreement(observer, honest).await
}
