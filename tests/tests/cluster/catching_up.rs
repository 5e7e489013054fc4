//! State transfer for a replica that has fallen behind, and the journal compaction that makes it necessary.

use crate::{assert_healthy, replica, report_of, start_under_load, wait_for_event};
use pbft_message::ReplicaReport;
use pbft_tests::{Plan, eventually, pbft};
use std::os::unix::fs::MetadataExt;

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_behind_the_log_window_catches_up_by_state_transfer() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4).with_short_log(), 51, 40).await;
    load.keep_full_rate();
    let lagging = replica(3);
    network.kill(lagging);
    let here = report_of(&network, &observer, replica(1)).await.stable_checkpoint;
    // Replicas keep batches for one log window below their stable checkpoint, so after four windows nobody has the missed ones.
    let beyond = here.plus(4 * network.genesis.parameters.log_window);
    let condition = |report: &ReplicaReport| (report.stable_checkpoint > beyond).then_some(());
    network.wait_for_report(&observer, replica(1), "has discarded the missed batches", condition).await;
    network.start(lagging);
    // The load continues, so the target checkpoint keeps moving.
    let passed = |report: &ReplicaReport| (report.executed > beyond).then_some(());
    network.wait_for_report(&observer, lagging, "passed the gap", passed).await;
    wait_for_event(&network, lagging, "state_installed").await;
    load.wait_for_answers(100).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_replica_killed_after_its_state_transfer_restarts_from_that_state() {
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4).with_short_log(), 52, 40).await;
    let lagging = replica(2);
    network.kill(lagging);
    load.wait_for_answers(300).await;
    network.start(lagging);
    load.wait_for_answers(100).await;
    let agreement = assert_healthy(&network, &observer, load.finish().await).await;
    wait_for_event(&network, lagging, "state_installed").await;
    // Execution runs ahead of the disk: the newest fetched state and the last commits may not be written yet.
    let backup = network.home(lagging).join("backup");
    let is_on_disk = async || {
        let output = pbft().args(["snapshot", "save", "-o", "json"]).arg(network.home(lagging)).arg(&backup).output().unwrap();
        let saved: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        (saved["last_sequence"].as_u64() >= Some(agreement.sequence.0)).then_some(())
    };
    eventually("the fetched state and all later batches are on the disk", is_on_disk).await;

    // Restart it alone, so that its state can only come from its own disk.
    for id in network.ids() {
        network.kill(id);
    }
    network.start(lagging);
    let executed = |report: &ReplicaReport| Some(report.executed).filter(|executed| *executed >= agreement.sequence);
    network.wait_for_report(&observer, lagging, "has its state without the others", executed).await;
    for id in network.others(lagging) {
        network.start(id);
    }
    network.wait_for_agreement(&observer, &network.ids()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs 1,500 requests"]
async fn the_disk_stays_bounded() {
    let (network, observer, load) = start_under_load(&Plan::of(4).with_short_log(), 53, 1500).await;
    assert_healthy(&network, &observer, load.finish().await).await;
    for id in network.ids() {
        // Old files are removed in the background, possibly during the listing.
        let is_bounded = async || {
            let entries = std::fs::read_dir(network.home(id).join("data")).unwrap();
            // Count allocated blocks, because segments are preallocated.
            let sizes = entries.map(|entry| Some(entry.ok()?.metadata().ok()?.blocks() * 512)).collect::<Option<Vec<u64>>>()?;
            (sizes.len() <= 10 && sizes.iter().sum::<u64>() < 64 << 20).then_some(())
        };
        eventually(&format!("replica {id} keeps at most 10 files and 64 MiB"), is_bounded).await;
    }
}
