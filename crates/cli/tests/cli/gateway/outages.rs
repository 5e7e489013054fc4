//! Tests the gateway's streams while the cluster is down.

use super::grpc::Connection;
use super::http::{Gateway, base64};
use crate::harness::Network;
use serde_json::{Value, json};
use std::iter::{once, repeat_n};

/// Requests as protobuf: renew lease 7; watch the key `a`; cancel watcher 9.
const RENEW: &[u8] = b"\x08\x07";
const CREATE: &[u8] = b"\x0a\x03\x0a\x01a";
const CANCEL: &[u8] = b"\x12\x02\x08\x09";
/// The ends of responses: lease 7 has 600 s; the watcher is created.
const RENEWED: &[u8] = b"\x10\x07\x18\xd8\x04";
const CREATED: &[u8] = b"\x18\x01";

/// Makes a streaming JSON call that must fail, and returns the HTTP status, the gRPC code and the message.
fn stream_error(gateway: &Gateway, route: &str, request: impl ToString) -> String {
    let (status, body) = gateway.request(&format!("POST /v3/{route} HTTP/1.1"), &request.to_string());
    assert_ne!(status, 200, "{body}");
    let error = &serde_json::from_str::<Value>(&body).unwrap()["error"];
    assert_eq!(error["code"], error["grpc_code"]);
    format!("{status} {} {}", error["grpc_code"], error["message"].as_str().unwrap())
}

#[test]
#[ignore = "a long scenario"]
fn thousands_of_waiting_requests_do_not_cost_a_client_its_connection() {
    let mut network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    gateway.call("lease/grant", json!({ "ID": 7, "TTL": 600 }));
    network.kill_all();

    // Each stream fills its window with the smallest frames. Together they have more than h2 would leave unread.
    let mut connection = Connection::open(&gateway);
    let (renewals, cancels) = (connection.stream_window / 7, connection.stream_window / 9 - 2);
    let flood = connection.stream("Lease/LeaseKeepAlive", repeat_n(RENEW, renewals));
    connection.read_until(|connection| connection.streams[&flood].was_read);
    let watches = [(); 4].map(|()| {
        let id = connection.stream("Watch/Watch", once(CREATE).chain(repeat_n(CANCEL, cancels)));
        connection.read_until(|connection| connection.streams[&id].was_read);
        id
    });

    // Executing that many renewals would make the test slow.
    connection.cancel(flood);
    let leases = connection.stream("Lease/LeaseKeepAlive", repeat_n(RENEW, 3000));
    (0..4).for_each(|replica| network.restart(replica));
    assert_eq!(connection.messages(leases, 3000).iter().filter(|answer| answer.ends_with(RENEWED)).count(), 3000);
    watches.into_iter().for_each(|id| assert!(connection.messages(id, 1)[0].ends_with(CREATED)));
}

#[test]
fn an_outage_fails_json_streams_with_an_http_status_and_delays_grpc_watches() {
    let mut network = Network::start(None);
    network.kill_all();
    let gateway = Gateway::start(&network, "net/client-1", &["--timeout", "500ms"]);
    let mut connection = Connection::open(&gateway);
    let watch = connection.stream("Watch/Watch", [CREATE]);

    let (renew, create) = (json!({ "ID": 7 }), json!({ "create_request": { "key": base64("a") } }));
    assert_eq!(stream_error(&gateway, "lease/keepalive", &renew), "503 14 etcdserver: no leader");
    assert_eq!(stream_error(&gateway, "watch", &create), "503 14 etcdserver: no leader");
    assert_eq!(stream_error(&gateway, "watch", "[]"), "400 3 pbft: malformed JSON request: expected an object");
    assert_eq!(gateway.stream_with("lease/keepalive", &[renew]).status(), 503);

    (0..4).for_each(|replica| network.restart(replica));
    assert!(connection.messages(watch, 1)[0].ends_with(CREATED));
    network.succeed("put a value");
    assert!(connection.messages(watch, 2)[1].ends_with(b"value"));
}
