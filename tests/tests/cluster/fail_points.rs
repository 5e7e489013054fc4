//! Crashes and I/O errors injected at each step of writing to disk, sending messages and installing a state (R15).

use crate::start::IO;
use crate::{OBSERVER, assert_healthy, replica};
use pbft_message::ReplicaId;
use pbft_tests::{Load, Network, Plan, eventually, test_rng};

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
    ("write snapshot", 3000),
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
    let mut random = test_rng(31);
    let mut network = Network::started(&Plan::of(4).with_short_log()).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 31);
    load.wait_for_answers(50).await;
    for (step, max_visits) in STEPS {
        let victim = replica(random.below(4) as u32);
        network.kill(victim);
        let visit = 1 + random.below(max_visits);
        network.start_with_fail_point(victim, &format!("{step} {visit}"));
        wait_for_crash(&mut network, victim, &format!("{step} {visit}")).await;
        network.start_and_wait(&observer, victim).await;
        network.assert_no_evidence(&observer).await;
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn r14_a_replica_that_crashes_while_installing_a_state_has_the_old_or_the_new_one() {
    let victim = replica(3);
    let mut network = Network::started(&Plan::of(4).with_short_log()).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 32);
    for step in
        ["install state 1", "create snapshot 1", "write snapshot 700", "sync snapshot 1", "rename snapshot 1", "create journal 1"]
    {
        load.wait_for_answers(30).await;
        network.kill(victim);
        load.wait_for_answers(300).await;
        network.start_with_fail_point(victim, step);
        wait_for_crash(&mut network, victim, step).await;
        network.start_and_wait(&observer, victim).await;
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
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
    ("write snapshot", 200, "cannot write snapshot-"),
    ("sync snapshot", 3, "cannot sync snapshot-"),
    ("rename snapshot", 3, "cannot rename snapshot-"),
    ("remove snapshot", 3, "cannot remove snapshot-"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn r15_a_failed_write_or_sync_stops_the_replica_with_a_clear_message_and_no_contradiction() {
    let mut random = test_rng(33);
    let mut network = Network::started(&Plan::of(4).with_short_log()).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 33);
    load.wait_for_answers(50).await;
    for (fault, max_visits, message) in FAULTS {
        let victim = replica(random.below(4) as u32);
        network.kill(victim);
        let visit = 1 + random.below(max_visits);
        network.start_with_fail_point(victim, &format!("{fault} {visit} error"));
        wait_for_io_error(&mut network, victim, message).await;
        network.start_and_wait(&observer, victim).await;
        network.assert_no_evidence(&observer).await;
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the daemon a second time, with fail points"]
async fn r14_a_disk_error_during_state_transfer_stops_the_replica_and_a_restart_resumes() {
    let victim = replica(3);
    let mut network = Network::started(&Plan::of(4).with_short_log()).await;
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 34);
    for (fault, message) in [("create transfer 1", "cannot create transfer-"), ("write transfer 2", "cannot write transfer-")] {
        load.wait_for_answers(30).await;
        network.kill(victim);
        load.wait_for_answers(300).await;
        network.start_with_fail_point(victim, &format!("{fault} error"));
        wait_for_io_error(&mut network, victim, message).await;
        network.start_and_wait(&observer, victim).await;
    }
    let history = load.finish().await;
    assert_healthy(&network, &observer, history).await;
    network.audit_journals();
}

/// Waits until the replica exits with an I/O error, and asserts that its last line contains `message`.
async fn wait_for_io_error(network: &mut Network, victim: ReplicaId, message: &str) {
    eventually(&format!("replica {victim}: {message}"), async || (!network.is_running(victim)).then_some(())).await;
    let (code, log) = (network.exit_code(victim), network.log(victim));
    let last = log.lines().last().unwrap_or_default();
    println!("{last}");
    let is_clear = last.starts_with("pbftd: ") && last.contains(message) && last.contains("os error 5");
    assert_eq!((code, is_clear), (Some(IO), true), "{log}");
}

/// Waits until the replica kills itself at the fail point.
async fn wait_for_crash(network: &mut Network, victim: ReplicaId, step: &str) {
    eventually(&format!("replica {victim} crashes at {step}"), async || (!network.is_running(victim)).then_some(())).await;
    assert_eq!(network.exit_code(victim), None, "{}", network.log(victim));
}
