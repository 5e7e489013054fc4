//! Tests of unordered reads (R40).

use super::cluster::Cluster;
use super::fixture::{client, configure, key, shown};
use pbft_message::call::{PinnedRead, read_only};
use pbft_message::{Blobs, ClientId};
use pbft_protocol::service::{FetchStep, LaterResult, Queries, Rounds};
use std::sync::atomic::Ordering;
use std::time::Duration;

fn begin(cluster: &Cluster, client: ClientId, operations: &[&str]) -> Vec<LaterResult> {
    let operations = Vec::from_iter(operations.iter().map(|operation| read_only(operation.as_bytes())));
    cluster.services[0].begin_read(client, &Blobs::new(&operations))
}

fn wait(cluster: &mut Cluster, results: &[LaterResult]) -> Vec<String> {
    loop {
        cluster.poll();
        if let Some(found) = results.iter().map(|result| result.get().cloned()).collect::<Option<Vec<_>>>() {
            return shown(&Vec::from_iter(found.into_iter().map(Option::unwrap)));
        }
        cluster.step();
    }
}

fn fetch(cluster: &Cluster, revision: u64, operation: &str) -> FetchStep {
    cluster.services[0].fetch(client(), &PinnedRead { revision, operation: operation.as_bytes() }.encode(), &mut None)
}

#[test]
fn r40_a_read_that_fails_costs_only_itself_and_delays_no_call() {
    let mut cluster = Cluster::new();
    cluster.call(&["set a 1"]);
    let reads = begin(&cluster, client(), &["get a", "sleep 99999", "crash", "set a 2", "fill 65537"]);
    assert_eq!(cluster.call(&["set a 3"]), ["ok"]);
    assert!(cluster.now < Duration::from_millis(20));
    let refusals = [
        "!the call took too long",
        "!the program crashed on this call",
        "!the operation is not a read",
        "!the result is too large",
    ];
    assert_eq!(wait(&mut cluster, &reads), [&["1"][..], &refusals].concat());
}

#[test]
fn r40_a_pinned_read_sees_its_revision_and_shares_the_run_of_the_unordered_one() {
    let mut cluster = Cluster::new();
    cluster.call(&["set a 1"]);
    let slow = begin(&cluster, client(), &["sleep 3000"]);
    assert_eq!(fetch(&cluster, 2, "sleep 3000"), FetchStep::Behind);
    cluster.call(&["set a 2"]);
    assert_eq!([fetch(&cluster, 2, "get a"), fetch(&cluster, 4, "get a")], [FetchStep::Behind, FetchStep::Behind]);
    wait(&mut cluster, &slow);
    let newest = begin(&cluster, client(), &["get a"]);
    assert_eq!(wait(&mut cluster, &newest), ["2"]);
    let pages = [fetch(&cluster, 2, "sleep 3000"), fetch(&cluster, 2, "get a")];
    assert_eq!(pages, [FetchStep::Page(b"ok".to_vec()), FetchStep::Page(b"1".to_vec())]);
    let jobs = cluster.programs[0].jobs.lock().unwrap();
    assert_eq!(jobs.iter().filter(|job| job.calls[0].operation == "sleep 3000").count(), 1);
}

#[test]
fn r40_a_caller_whose_slow_read_held_up_another_pauses() {
    let mut cluster = Cluster::new();
    let first = begin(&cluster, key(2), &["sleep 4000"]);
    cluster.poll();
    cluster.poll();
    let _later = begin(&cluster, key(2), &["sleep 4001", "sleep 4002"]);
    let waiting = begin(&cluster, client(), &["fill 1"]);
    wait(&mut cluster, &[first, waiting].concat());
    for count in 2..100 {
        let read = begin(&cluster, client(), &[&format!("fill {count}")]);
        wait(&mut cluster, &read);
    }
    assert!(cluster.now < Duration::from_secs(5), "{:?}", cluster.now);
}

#[test]
fn r40_a_revision_that_was_replaced_long_ago_cannot_be_read() {
    let mut cluster = Cluster::new();
    cluster.call(&["set a 1"]);
    cluster.call(&["set a 2"]);
    cluster.now += Duration::from_secs(11);
    cluster.poll();
    assert_eq!([fetch(&cluster, 2, "get a"), fetch(&cluster, 3, "get a")], [FetchStep::Declined, FetchStep::Behind]);
}

#[test]
fn r40_no_read_of_a_new_version_sees_the_state_from_before_its_upgrade() {
    let mut cluster = Cluster::new();
    cluster.call(&["set a 1"]);
    cluster.services.iter_mut().for_each(|service| configure(service, 4, 2));
    assert_eq!(begin(&cluster, client(), &["get a"])[0].get(), Some(&None));
    cluster.idle(Duration::from_secs(1));
    assert_eq!([fetch(&cluster, 2, "get a"), fetch(&cluster, 3, "get a")], [FetchStep::Declined, FetchStep::Behind]);
}

#[test]
fn r40_the_kept_results_of_reads_end_with_an_edit_of_the_program() {
    let mut cluster = Cluster::new();
    let mut results = Vec::new();
    for edits in [0, 0, 1] {
        cluster.programs[0].edits.store(edits, Ordering::Relaxed);
        cluster.poll();
        let read = begin(&cluster, client(), &["edits"]);
        results.extend(wait(&mut cluster, &read));
    }
    assert_eq!(results, ["0", "0", "1"]);
    assert_eq!(cluster.job_sizes(0), [1, 1]);
}
