//! Crashes and I/O errors injected at each step of writing to disk, sending messages and installing a state (R15).

use crate::start::IO;
use crate::{finish_and_audit, replica, start_under_load};
use pbft_client::Client;
use pbft_message::ReplicaId;
use pbft_services::kv::{Command, Response, ResponseBody};
use pbft_tests::{Load, Network, Plan, eventually, pbftd_with_fail_points, test_rng};

/// The fail points, each with the maximum number of visits before the crash.
const STEPS: [(&str, u64); 16] = [
    ("write journal", 200),
    ("sync journal", 200),
    ("send broadcast", 600),
    ("send message", 300),
    ("create journal", 4),
    ("rename journal", 4),
    ("sync directory", 4),
    ("remove journal", 4),
    ("create snapshot", 4),
    ("write snapshot", 20),
    ("sync snapshot", 4),
    ("rename snapshot", 4),
    ("remove snapshot", 4),
    ("write journal", 1),
    ("sync journal", 1),
    ("send broadcast", 1),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn r15_a_replica_that_crashes_at_any_step_never_contradicts_itself() {
    fail_random_replicas(31, &STEPS.map(|(step, max_visits)| (step, max_visits, Failure::Crash))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn r14_a_replica_that_crashes_while_installing_a_state_has_the_old_or_the_new_one() {
    let steps =
        ["install state 1", "create snapshot 1", "write snapshot 2", "sync snapshot 1", "rename snapshot 1", "create journal 1"];
    fail_during_state_transfer(32, &steps.map(|step| (step, Failure::Crash))).await;
}

/// The disk operations that fail, each with the maximum number of visits before the error, and the expected message.
const FAULTS: [(&str, u64, &str); 13] = [
    ("write journal", 200, "cannot write journal-"),
    ("sync journal", 200, "cannot sync journal-"),
    ("write journal", 1, "cannot write journal-"),
    ("sync journal", 1, "cannot sync journal-"),
    ("create journal", 3, "cannot create journal-"),
    ("rename journal", 3, "cannot rename journal-"),
    ("remove journal", 3, "cannot remove journal-"),
    ("sync directory", 3, "cannot sync the directory"),
    ("create snapshot", 3, "cannot create snapshot-"),
    ("write snapshot", 20, "cannot write snapshot-"),
    ("sync snapshot", 3, "cannot sync snapshot-"),
    ("rename snapshot", 3, "cannot rename snapshot-"),
    ("remove snapshot", 3, "cannot remove snapshot-"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn r15_a_failed_write_or_sync_stops_the_replica_with_a_clear_message_and_no_contradiction() {
    fail_random_replicas(33, &FAULTS.map(|(step, max_visits, message)| (step, max_visits, Failure::IoError(message)))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn r14_a_disk_error_during_state_transfer_stops_the_replica_and_a_restart_resumes() {
    let faults = [("create transfer 1", "cannot create transfer-"), ("write transfer 2", "cannot write transfer-")];
    fail_during_state_transfer(34, &faults.map(|(step, message)| (step, Failure::IoError(message)))).await;
}

/// The way in which a replica stops at a fail point.
#[derive(Clone, Copy)]
enum Failure {
    /// It kills itself.
    Crash,
    /// The disk operation fails, and the replica exits with this message in its last line.
    IoError(&'static str),
}

/// Builds the daemon with fail points, and only then starts the load, which would fill the history during the build.
async fn build_and_start(seed: u64) -> (Network, Client, Load) {
    pbftd_with_fail_points();
    start_under_load(&Plan::of(4).with_short_log(), seed, 0).await
}

/// Keeps the state small. A snapshot is due when the journal is as large as the last one, so a growing history would make
/// snapshots and new segments, and with them their fail points, ever rarer.
async fn discard_history(client: &Client) {
    let run = async |command: Command| Response::decode(&client.operation(command.encode()).await.unwrap().result).unwrap();
    let revision = run(Command::Status).await.revision;
    assert_eq!(run(Command::Compact { revision }).await.body, ResponseBody::Done);
}

/// For each step, makes a random replica fail at a random visit and restarts it, under load.
async fn fail_random_replicas(seed: u64, steps: &[(&str, u64, Failure)]) {
    let mut random = test_rng(seed);
    let (mut network, observer, mut load) = build_and_start(seed).await;
    for &(step, max_visits, failure) in steps {
        load.wait_for_answers(50).await;
        discard_history(&observer).await;
        let victim = replica(random.below(4) as u32);
        network.kill(victim);
        let visit = 1 + random.below(max_visits);
        run_until_failure(&mut network, victim, &format!("{step} {visit}"), failure).await;
        network.start_and_wait(&observer, victim).await;
        network.assert_no_evidence(&observer).await;
    }
    finish_and_audit(&mut network, &observer, load).await;
}

/// For each fail point, lets a replica fall behind, makes it fail while it catches up, and restarts it.
async fn fail_during_state_transfer(seed: u64, fail_points: &[(&str, Failure)]) {
    let victim = replica(3);
    let (mut network, observer, mut load) = build_and_start(seed).await;
    for &(fail_point, failure) in fail_points {
        load.wait_for_answers(30).await;
        network.kill(victim);
        load.wait_for_answers(300).await;
        // With so short a log, peers under load can drop each stable state before a slow replica has asked for it (R14).
        let pause = load.pause().await;
        run_until_failure(&mut network, victim, fail_point, failure).await;
        drop(pause);
        network.start_and_wait(&observer, victim).await;
    }
    finish_and_audit(&mut network, &observer, load).await;
}

/// Starts a replica with a fail point, and asserts that it stops as `failure` specifies.
async fn run_until_failure(network: &mut Network, victim: ReplicaId, fail_point: &str, failure: Failure) {
    let suffix = if matches!(failure, Failure::Crash) { "" } else { " error" };
    network.start_with_fail_point(victim, &format!("{fail_point}{suffix}"));
    eventually(&format!("replica {victim} stops at {fail_point}"), async || (!network.is_running(victim)).then_some(())).await;
    let (code, log) = (network.exit_code(victim), network.log(victim));
    match failure {
        Failure::Crash => assert_eq!(code, None, "{log}"),
        Failure::IoError(message) => {
            let last = log.lines().last().unwrap_or_default();
            println!("{last}");
            // Reserving space in a segment visits the same fail point as a write.
            let last = last.replace("cannot reserve space for", "cannot write");
            let is_clear = last.starts_with("pbftd: ") && last.contains(message) && last.contains("os error 5");
            assert_eq!((code, is_clear), (Some(IO), true), "{log}");
        }
    }
}
