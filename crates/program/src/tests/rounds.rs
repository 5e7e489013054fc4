//! Tests of rounds whose replicas are all honest (R40).

use super::cluster::{Cluster, DRIFT};
use super::fixture::{chunks, client, genesis, key};
use crate::ProgramService;
use pbft_chunkmap::Sizes;
use pbft_message::call::read_only;
use pbft_message::{ClientId, ProgramObstacle, SequenceNumber};
use pbft_protocol::service::{Context, Quota, Rounds, Service};
use pbft_services::kv::{Command, Denial, KeyRange, Put, Range, Response, ResponseBody, StoreError};
use std::sync::Arc;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(5);
const HANG: &str = "sleep 9999999";

fn command(cluster: &mut Cluster, command: &Command) -> Result<Response, StoreError> {
    let context = Context { client: client(), time: 0, sequence: SequenceNumber(1), max_result_bytes: 4096 };
    Response::decode(&cluster.services[0].execute(&context, &command.encode()))
}

/// The revision and the client of each version of a key, newest first.
pub fn history(cluster: &mut Cluster, key: &str) -> Vec<(u64, Option<ClientId>)> {
    let ResponseBody::History(page) =
        command(cluster, &Command::History { key: key.as_bytes().into(), through: u64::MAX }).unwrap().body
    else {
        panic!("not a history")
    };
    page.versions.iter().map(|version| (version.revision, version.author.as_ref().map(|author| author.client))).collect()
}

#[test]
fn r40_each_call_is_one_revision_of_its_caller_and_no_client_writes_directly() {
    let mut cluster = Cluster::new();
    let requests = cluster.send_all(&[(client(), &["set a 1", "what", "set a 2"][..]), (key(2), &["set a 3"])]);
    assert_eq!([cluster.wait(requests[0]), cluster.wait(requests[1])], [vec!["ok", "!unknown", "ok"], vec!["ok"]]);
    assert_eq!((cluster.entries(), cluster.job_sizes(0)), (vec!["a=3".to_owned()], vec![4]));
    assert_eq!(history(&mut cluster, "a"), [(5, Some(key(2))), (4, Some(client())), (2, Some(client()))]);
    assert_eq!(command(&mut cluster, &Put::new("a", "4").into()), Err(Denial::Program.into()));
}

#[test]
fn r40_the_shared_writes_of_an_older_library_are_one_revision_without_an_author() {
    let mut cluster = Cluster::with(&genesis(4), |program| program.shares_writes = true);
    cluster.call(&["set a 1", "set a 2"]);
    cluster.call(&["set a 3"]);
    assert_eq!(history(&mut cluster, "a"), [(5, Some(client())), (2, None)]);
}

#[test]
fn r40_a_call_that_fails_or_passes_a_limit_costs_only_itself() {
    let cases = [
        ("crash", "!the program crashed on this call"),
        ("who", "!the replicas computed different outcomes for this call"),
        ("set 12345 1", "!a key is empty or too long"),
        ("set k 123456789", "!a value is too long"),
        ("huge", "!the result and the writes are too large"),
        ("fill 65537", "!the result is too large"),
        ("set big 12345678", "!the state would exceed its quota"),
        (HANG, "!the call took too long"),
    ];
    for shares_writes in [false, true] {
        for (operation, refusal) in cases {
            let mut cluster = Cluster::with(&genesis(4), |program| program.shares_writes = shares_writes);
            cluster.services.iter_mut().for_each(|service| service.set_quota(2 * 66));
            assert_eq!(cluster.call(&["set a 1", operation, "set b 2"]), ["ok", refusal, "ok"]);
            assert_eq!(cluster.entries(), ["a=1", "b=2"]);
            assert_eq!(cluster.services[0].usage().unwrap().bytes, 2 * 66);
        }
    }
}

#[test]
fn r40_reads_and_other_operations_keep_their_place_in_a_request() {
    let mut cluster = Cluster::new();
    let operations =
        [b"\xfe".to_vec(), b"set a 1".to_vec(), read_only(b"get a"), read_only(b"set a 2"), b"\xfe".to_vec(), b"remove a".to_vec()];
    let not_text = "!the operation is not UTF-8";
    assert_eq!(cluster.call(&operations), [not_text, "ok", "1", "!the operation is not a read", not_text, "ok"]);
    assert_eq!(cluster.entries(), [""; 0]);
}

#[test]
fn r40_the_program_keeps_its_cache_only_while_its_outcomes_take_effect() {
    let mut cluster = Cluster::new();
    for operation in ["set a 1", "set a 2", "set 12345 1", "set a 3", "set a 4"] {
        cluster.call(&[operation]);
    }
    let forgets = Vec::from_iter(cluster.programs[0].jobs.lock().unwrap().iter().map(|calls| calls.forget));
    assert_eq!(forgets, [true, false, false, true, false]);
}

#[test]
fn r40_rounds_grow_while_they_are_quick_and_callers_take_turns() {
    let mut cluster = Cluster::new();
    let many = vec![(client(), &["fill 0"; 16][..]); 200];
    let last = *cluster.send_all(&many).last().unwrap();
    let other = cluster.send(key(2), &["fill 0"]);
    cluster.wait(other);
    assert_eq!(cluster.job_sizes(0), [32, 64]);
    cluster.wait(last);
    assert_eq!(cluster.job_sizes(0), [32, 64, 128, 256, 512, 1024, 1024, 161]);
}

#[test]
fn r40_a_call_that_never_ends_delays_a_full_round_by_less_than_three_limits() {
    let mut cluster = Cluster::new();
    cluster.call(&["fill 0"; 1024]);
    cluster.call(&["fill 0"; 1024]);
    let began = cluster.now;
    let requests = cluster.send_all(&[(key(2), &[HANG][..]), (client(), &["fill 0"; 1023])]);
    assert_eq!(cluster.wait(requests[1]), [""; 1023]);
    assert!(cluster.job_sizes(0).contains(&1024) && cluster.now - began < 3 * LIMIT, "{:?}", cluster.now - began);
}

/// The calls that a client completes in two minutes, one at a time, beside a client that always has requests with `slow` waiting.
fn calls_beside(slow: &[&str]) -> usize {
    let mut cluster = Cluster::new();
    if !slow.is_empty() {
        cluster.send_all(&vec![(key(2), slow); 100]);
    }
    let mut calls = 0;
    while cluster.now < Duration::from_secs(120) {
        assert_eq!(cluster.call(&["sleep 50"]), ["ok"]);
        calls += 1;
    }
    calls
}

#[test]
fn r40_a_caller_with_slow_calls_leaves_the_others_most_of_the_time() {
    let alone = calls_beside(&[]);
    for slow in [&[HANG][..], &["sleep 4900"], &["sleep 500"], &[HANG; 50]] {
        let beside = calls_beside(slow);
        assert!(beside * 100 >= alone * 70, "{beside} of {alone} calls beside {slow:?}");
    }
}

#[test]
fn r40_a_request_waits_for_only_one_slow_call_of_another_caller_whose_calls_still_end() {
    for slow in [HANG, "sleep 4800"] {
        let mut cluster = Cluster::new();
        let slow_requests = cluster.send_all(&[(key(2), &[slow][..]); 8]);
        while cluster.now < Duration::from_secs(100) {
            let began = cluster.now;
            for request in cluster.send_all(&[(client(), &["sleep 1"; 64][..]); 4]) {
                assert_eq!(cluster.wait(request), ["ok"; 64]);
            }
            assert!(cluster.now - began < 2 * LIMIT, "{:?} from {began:?} on, beside {slow}", cluster.now - began);
        }
        assert_eq!(slow_requests.iter().filter(|request| cluster.results.contains_key(request)).count(), 5, "beside {slow}");
    }
}

#[test]
fn r40_requests_that_never_end_with_a_round_keep_no_caller_from_its_turn() {
    for [owing, busy, waiting] in [[client(), key(2), client()], [client(), client(), key(2)]] {
        let mut cluster = Cluster::new();
        let slow = cluster.send(owing, &["sleep 4000"]);
        cluster.wait(slow);
        cluster.idle(Duration::from_secs(2));
        let backlog = cluster.send_all(&[(busy, &["fill 0"; 101][..]); 100]);
        let request = cluster.send(waiting, &["fill 0"]);
        cluster.wait(request);
        assert_eq!(backlog.iter().filter(|request| cluster.results.contains_key(request)).count(), 1);
    }
}

#[test]
fn r40_a_debtor_is_not_kept_waiting_by_an_idle_program() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.call(&["sleep 4000"; 10]), ["ok"; 10]);
    for _ in 0..5 {
        cluster.call(&["sleep 4000"]);
    }
    assert!(cluster.now < Duration::from_secs(15 * 4 + 5), "{:?}", cluster.now);
}

#[test]
fn r40_a_full_queue_refuses_only_its_caller_and_a_revocation_cancels_waiting_calls() {
    let mut cluster = Cluster::new();
    let large = [format!("set a 1 {}", "x".repeat(5 << 20))];
    let requests =
        cluster.send_all(&[(key(2), &large[..]), (key(2), &large), (key(2), &large), (client(), &["set b 1".to_owned()])]);
    assert_eq!(Vec::from_iter(cluster.results.keys()), [&requests[2]]);
    cluster.batch(false, |service| service.cancel(&|client| client == key(2)));
    let results = Vec::from_iter(requests.iter().flat_map(|request| cluster.wait(*request)));
    assert_eq!(results, ["!the call was cancelled", "!the call was cancelled", "!the program is busy", "ok"]);
}

#[test]
fn r40_a_primary_can_backdate_a_call_only_by_the_clock_drift_and_the_time_never_falls() {
    let mut cluster = Cluster::new();
    let mut times = Vec::new();
    for backdating in [3600, 4, 0, 3600] {
        cluster.now += Duration::from_secs(if times.len() < 3 { 7200 } else { 0 });
        cluster.backdating = Duration::from_secs(backdating);
        let sent = cluster.wall();
        let time: u64 = cluster.call(&["time"])[0].parse().unwrap();
        assert!(time + DRIFT.as_micros() as u64 >= sent, "the time is {} µs behind", sent - time);
        times.push(time);
    }
    assert!(times.is_sorted(), "{times:?}");
}

#[test]
fn r40_replicas_without_a_program_keep_the_right_state() {
    let mut cluster = Cluster::with(&genesis(4), |program| program.does_not_start = program.replica == 0);
    assert_eq!(cluster.call(&["set a 1", "fill 9000", "crash"])[2], "!the program crashed on this call");
    assert_eq!(cluster.entries(), ["a=1"]);
    assert_eq!([0, 1].map(|replica| cluster.services[replica].obstacle()), [Some(ProgramObstacle::DoesNotStart), None]);
}

#[test]
fn r40_a_state_from_the_middle_of_a_request_is_restored_and_needs_no_program() {
    let mut cluster = Cluster::new();
    let request = cluster.send(client(), &["set a 1", "crash", "fill 9000", "set b 2"]);
    while !cluster.results.contains_key(&request) {
        cluster.step();
        let mut copy = ProgramService::with_sizes(&genesis(3), Arc::new(cluster.programs[3].clone()), Sizes::TINY);
        copy.restore(chunks(&cluster.services[3])).unwrap();
        super::fixture::configure(&mut copy, 4, 1);
        cluster.services[3] = copy;
    }
    assert_eq!((cluster.entries(), cluster.job_sizes(3)), (vec!["a=1".to_owned(), "b=2".to_owned()], vec![4]));
}

#[test]
fn r40_a_refused_call_names_its_caller_and_is_recorded() {
    let mut cluster = Cluster::new();
    cluster.call(&["crash"]);
    cluster.poll();
    let incident =
        "round 1 refused a call of client C (replica 0: crashed; replica 1: crashed; replica 2: crashed; replica 3: crashed)";
    let incidents = cluster.status(0, key(2)).incidents;
    assert_eq!(Vec::from_iter(incidents.iter().map(|found| found.to_string().replace(&client().to_string(), "C"))), [incident]);
    let rest = "version 1, time 1800000000000000, ran for 1 ms\nthis replica has no outcome: it ended\ncall of client C: crash";
    assert_eq!(*cluster.programs[2].records.lock().unwrap(), [format!("{incident}\n{rest}")]);
}

#[test]
fn r40_the_results_before_a_first_call_count_towards_the_queue() {
    let mut genesis = genesis(4);
    genesis.service.max_value_bytes = 60_000;
    let mut cluster = Cluster::with(&genesis, |_| {});
    cluster.services.truncate(2);
    cluster.call(&[format!("set a {}", "x".repeat(60_000))]);
    let operations = [Command::from(Range::new(KeyRange::key("a"))).encode(), HANG.into()];
    for _ in 0..220 {
        // The store limits a client's work in each second.
        cluster.now += Duration::from_secs(1);
        cluster.send(client(), &operations);
    }
    let refused = cluster.results.values().filter(|results| results.get(1).is_some_and(|result| result == "!the program is busy"));
    assert_eq!(refused.count(), 13);
}
