//! Tests ranges of several pages, and watchers that are created or catch up together (R34).

use super::grpc::Connection;
use super::http::{Gateway, base64};
use crate::harness::{Network, assert_contains};
use serde_json::{Value, json};

fn value(number: u8) -> Vec<u8> {
    vec![number; 600_000]
}

/// The sequence number of a new write.
fn sequence(network: &Network) -> u64 {
    network.succeed("put other 1")["sequence"].as_u64().unwrap()
}

#[test]
#[ignore = "a long scenario"]
fn r34_ranges_and_past_events_of_several_pages_are_exact_while_a_replica_lies() {
    let network = Network::start(Some("wrong-replier"));
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    (0..5).for_each(|number| drop(gateway.put(&format!("a{number}"), value(number))));
    gateway.put("a4", "changed");

    for (limit, found, more) in [(0, 5, Value::Null), (3, 3, json!(true))] {
        let read = gateway.call("kv/range", json!({ "key": base64("a"), "range_end": base64("b"), "revision": 6, "limit": limit }));
        assert_eq!([&read["header"], &read["count"], &read["more"]], [&json!("7"), &json!("5"), &more]);
        let values = read["kvs"].as_array().unwrap().iter().map(|entry| entry["value"].as_str().unwrap());
        assert!(values.eq((0..found).map(|number| base64(value(number)))));
    }

    // The messages of RangeStream hold the parts of Range's response. An ordered read would be one page.
    let mut connection = Connection::open(&gateway);
    let ids = ["KV/Range", "KV/RangeStream"].map(|method| connection.stream(method, [&b"\x0a\x01a\x12\x01b\x20\x06"[..]]));
    connection.read_until(|connection| connection.streams.values().all(|stream| stream.has_ended));
    let [whole, parts] = ids.map(|id| &connection.streams[&id].messages);
    let parts = Vec::from_iter(parts.iter().map(|message| &message[4..]));
    assert!(*whole == [parts.concat()]);
    assert_eq!(Vec::from_iter(parts.iter().map(|part| part[0] >> 3)), [2, 2, 1], "only the last part has a header");

    // Nor is a descending range ordered.
    let descending = connection.stream("KV/RangeStream", [&b"\x0a\x01a\x12\x01b\x20\x06\x28\x02"[..]]);
    connection.read_until(|connection| connection.streams[&descending].has_ended);
    assert_eq!(Vec::from_iter(connection.streams[&descending].messages.iter().map(|part| part[1000])), [4, 2, 0]);

    let mut quiet = gateway.watch(json!({ "key": base64("a4"), "start_revision": 2 }));
    assert_eq!(Vec::from_iter(quiet.events(2).iter().map(|event| &event["kv"]["mod_revision"])), ["6", "7"]);
    assert_contains(gateway.get("/metrics").1, "\npbft_gateway_watch_catch_up_pages_total 1\n");

    // A client may resume after any header.
    let mut busy = gateway.watch(json!({ "key": base64("a"), "range_end": base64("b"), "start_revision": 2, "prev_kv": true }));
    assert_eq!([(); 6].map(|()| busy.next()["header"].take()), ["2", "3", "4", "5", "6", "7"]);
}

#[test]
#[ignore = "a long scenario"]
fn a_small_sorted_range_does_not_wait_for_large_ones_that_nobody_reads() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    (0..3).for_each(|number| drop(gateway.put(&format!("a{number}"), value(number))));
    ["b0", "b1"].into_iter().for_each(|key| drop(gateway.put(key, "small")));

    let mut stalled = Connection::with_window(&gateway, 100_u32.to_be_bytes());
    (0..48).for_each(|_| _ = stalled.stream("KV/Range", [&b"\x0a\x01a\x12\x01b\x28\x02"[..]]));
    let begun = |connection: &Connection| connection.streams.values().filter(|stream| !stream.partial.is_empty()).count();
    stalled.read_until(|connection| begun(connection) == 8);

    let read = gateway.call("kv/range", json!({ "key": base64("b"), "range_end": base64("c"), "sort_order": "DESCEND" }));
    assert_eq!([&read["kvs"][0]["key"], &read["kvs"][1]["key"]], [&base64("b1"), &base64("b0")]);
    // The gateway has not had to close that connection first.
    let id = stalled.stream("KV/Range", [&b"\x0a\x02b0"[..]]);
    stalled.read_until(|connection| connection.streams[&id].has_ended);
    assert_eq!(stalled.streams[&id].messages.len(), 1);
}

#[test]
#[ignore = "a long scenario"]
fn watchers_that_are_requested_together_share_their_reads() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    let before = sequence(&network);
    gateway.put("other", "2");
    let requests = Vec::from_iter(
        (1..=2000).map(|id| json!({ "create_request": { "key": base64(id.to_string()), "watch_id": id, "start_revision": 2 } })),
    );
    let mut stream = gateway.stream_with("watch", &requests);
    assert_eq!(stream.status(), 200);
    for id in 1..=2000 {
        assert_eq!(stream.next(), json!({ "header": "3", "watch_id": id.to_string(), "created": true }));
    }
    assert!(sequence(&network) < before + 1000);
    gateway.put("1234", "");
    assert_eq!(stream.next()["watch_id"], "1234");
    let metrics = gateway.get("/metrics").1;
    let pages = metrics.lines().find_map(|line| line.strip_prefix("pbft_gateway_watch_catch_up_pages_total ")).unwrap();
    assert!(pages.parse::<u32>().unwrap() < 200, "{pages}");
}

#[test]
#[ignore = "a long scenario"]
fn r26_a_catch_up_of_several_pages_gives_each_event_once_and_then_goes_live() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    let key = |number: u8| format!("a{number}");
    for number in 0..20 {
        gateway.put(&key(number), value(number));
    }
    let mut watch = gateway.watch(json!({ "key": base64("a"), "range_end": base64("b"), "start_revision": 2 }));
    let mut events = watch.events(20);
    gateway.put(&key(20), value(20));
    events.extend(watch.events(1));
    assert_eq!(events.len(), 21);
    for (number, event) in (0..=20).zip(&events) {
        assert_eq!(event["kv"]["key"], base64(key(number)));
        assert!(event["kv"]["value"] == base64(value(number)), "the value of event {number}");
    }
}
