//! Tests etcd's Lock and Election services, on two gateways.

use super::http::{Gateway, base64};
use crate::harness::{Network, eventually};
use pbft_localnet::Signal;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;

fn start() -> (Network, [Gateway; 2]) {
    let network = Network::start(Some("wrong-replier"));
    let gateways = ["net/client-0", "net/client-1"].map(|home| Gateway::start(&network, home, &[]));
    (1..=4).for_each(|id| drop(gateways[0].call("lease/grant", json!({ "ID": id, "TTL": 600 }))));
    (network, gateways)
}

fn wait_for_contenders(gateway: &Gateway, count: u32) {
    let range = json!({ "key": base64("job/"), "range_end": base64("job0"), "count_only": true });
    let expected = count.to_string();
    eventually("the queue to change", || (gateway.call("kv/range", range.clone())["count"] == expected).then_some(()));
}

fn contender(lease: u32) -> Value {
    json!({ "name": base64("job"), "lease": lease, "value": base64(lease.to_string()) })
}

/// Sends a call without waiting for its answer. Closing the socket cancels it.
fn begin_lock(gateway: &Gateway, lease: u32) -> TcpStream {
    let (mut socket, request) = (gateway.connect(), contender(lease).to_string());
    write!(socket, "POST /v3/lock/lock HTTP/1.1\r\nContent-Length: {}\r\n\r\n{request}", request.len()).unwrap();
    socket
}

#[test]
fn a_lock_passes_to_the_next_contender_that_has_neither_left_nor_lost_its_lease() {
    let (_network, [one, other]) = start();
    assert_eq!(one.call("lock/lock", contender(1)), json!({ "header": "2", "key": base64("job/1") }));
    let leaving = begin_lock(&other, 2);
    wait_for_contenders(&one, 2);
    thread::scope(|scope| {
        let expiring = scope.spawn(|| one.error("lock/lock", contender(3)));
        wait_for_contenders(&one, 3);
        let patient = scope.spawn(|| other.call("lock/lock", contender(4)));
        wait_for_contenders(&one, 4);
        drop(leaving);
        wait_for_contenders(&one, 3);
        one.call("lease/revoke", json!({ "ID": 3 }));
        assert_eq!(expiring.join().unwrap(), "500 2 mutex: session is expired");
        assert_eq!(other.call("lock/unlock", json!({ "key": base64("job/1") })), json!({ "header": "8" }));
        assert_eq!(patient.join().unwrap(), json!({ "header": "8", "key": base64("job/4") }));
    });
    assert_eq!(one.error("lock/lock", contender(9)), "404 5 etcdserver: requested lease not found");
    let large = json!({ "name": base64("job"), "lease": 4, "value": base64([0; 20_000]) });
    assert_eq!(one.error("election/campaign", large), "400 3 etcdserver: request is too large");
    assert!(one.call("lock/lock", json!({ "name": base64("without a lease") }))["key"].is_string());
}

#[test]
fn observers_see_each_leader_and_each_of_its_values() {
    let (_network, [one, other]) = start();
    let name = json!({ "name": base64("job") });
    assert_eq!(one.error("election/leader", &name), "500 2 election: no leader");
    let mut observer = other.stream_with("election/observe", std::slice::from_ref(&name));
    let first = one.call("election/campaign", contender(1))["leader"].clone();
    assert_eq!(first, json!({ "name": base64("job"), "key": base64("job/1"), "rev": "2", "lease": "1" }));
    assert_eq!((observer.status(), &observer.next()["kv"]["value"]), (200, &json!(base64("1"))));
    let proclamation = json!({ "leader": first, "value": base64("news") });
    thread::scope(|scope| {
        let second = scope.spawn(|| other.call("election/campaign", contender(2)));
        wait_for_contenders(&one, 2);
        other.call("election/proclaim", proclamation.clone());
        assert_eq!(observer.next()["kv"]["value"], base64("news"));
        assert_eq!(one.call("election/resign", json!({ "leader": first })), json!({ "header": "5" }));
        assert_eq!(second.join().unwrap()["leader"]["rev"], "3");
    });
    assert_eq!(
        [observer.next(), one.call("election/leader", name)].map(|leader| leader["kv"]["value"].clone()),
        [base64("2"), base64("2")]
    );
    assert_eq!(one.error("election/proclaim", proclamation), "500 2 election: not leader");
    assert_eq!(one.error("election/resign", "{}"), "500 2 \"leader\" field must be provided");
}

#[test]
fn a_holder_that_repeats_and_cancels_its_call_keeps_the_lock_and_a_stopping_gateway_ends_the_waits() {
    let (_network, [one, mut other]) = start();
    one.call("lock/lock", contender(1));
    let mut changes = one.watch(json!({ "key": base64("job/1") }));
    for version in 2..12 {
        let repetition = begin_lock(&other, 1);
        assert_eq!(changes.events(1)[0]["kv"]["version"], version.to_string());
        drop(repetition);
    }
    let mut waiting = begin_lock(&other, 2);
    wait_for_contenders(&one, 2);
    other.process.signal(Signal::TERM).unwrap();
    let mut response = String::new();
    waiting.read_to_string(&mut response).unwrap();
    assert!(response.contains("etcdserver: server stopped") && other.process.wait().unwrap().success(), "{response}");
    assert_eq!(one.call("election/leader", json!({ "name": base64("job") }))["kv"]["create_revision"], "2");
}
