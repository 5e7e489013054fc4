//! Tests the calls, pages and metrics that etcd's operators use.

use super::grpc::Connection;
use super::http::{Gateway, base64};
use crate::harness::{Network, command, eventually};
use pbft_localnet::Process;
use serde_json::json;

#[test]
fn maintenance_calls_and_health_checks_work() {
    let network = Network::start(None);
    maintenance_calls_pages_and_metrics_answer_as_in_etcd(&network);
    every_health_check_is_ordered(&network);
}

fn maintenance_calls_pages_and_metrics_answer_as_in_etcd(network: &Network) {
    let [gateway, other] = ["net/client-0", "net/client-1"].map(|home| Gateway::start(network, home, &[]));
    ["1", "2"].into_iter().for_each(|value| drop(gateway.put("a", value)));
    let hash = |gateway: &Gateway, revision: u64| gateway.call("maintenance/hashkv", json!({ "revision": revision }));
    assert_eq!((hash(&gateway, 0), &hash(&gateway, 2)["compact_revision"]), (hash(&other, 3), &json!("-1")));
    assert_ne!(hash(&gateway, 2)["hash"], hash(&gateway, 3)["hash"]);
    assert_eq!([0, 2, 3].map(|revision| hash(&gateway, revision)["hash_revision"].clone()), ["3", "2", "3"]);
    let mut snapshot = gateway.stream_with("maintenance/snapshot", &[json!({})]);
    assert_eq!(snapshot.status(), 200);
    assert_eq!(snapshot.next()["version"], "3.6.0");
    drop(snapshot);
    gateway.call("kv/compaction", json!({ "revision": 3 }));
    assert_eq!(gateway.call("maintenance/hash", json!({})), json!({ "header": "3", "hash": hash(&other, 3)["hash"] }));
    let refusal = |revision: u64| gateway.error("maintenance/hashkv", json!({ "revision": revision }));
    assert!(refusal(2).ends_with("has been compacted") && refusal(4).ends_with("is a future revision"));

    assert_eq!(gateway.call("maintenance/defragment", json!({})), json!({ "header": null }));
    let member = &gateway.call("cluster/member/list", json!({}))["members"][0];
    assert_eq!(member["peerURLs"], json!([gateway.url]));
    assert_eq!(gateway.call("maintenance/transfer-leadership", json!({ "targetID": member["ID"] })), json!({ "header": null }));
    assert_eq!(gateway.error("maintenance/transfer-leadership", "{}"), "400 9 etcdserver: bad leader transferee");
    [(1, 900), (2, 300), (3, 600)]
        .into_iter()
        .for_each(|(id, ttl)| drop(gateway.call("lease/grant", json!({ "ID": id, "TTL": ttl }))));
    assert_eq!(other.call("lease/leases", json!({}))["leases"], json!([{ "ID": "2" }, { "ID": "3" }, { "ID": "1" }]));

    let mut connection = Connection::open(&gateway);
    for authority in ["localhost", "#initially=[127.0.0.1:2379]", "run%2Fetcd.sock", "/run/etcd.sock", ""] {
        connection.authority = authority;
        let health = connection.stream_at("/grpc.health.v1.Health/Watch", [&b""[..]]);
        assert_eq!(connection.messages(health, 1), [b"\x08\x01"], "{authority}");
    }
    let checks = "[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    assert_eq!(gateway.get("/readyz?verbose&exclude=data_corruption"), (200, checks.to_owned()));
    assert_eq!(
        ["/readyz/data_corruption", "/livez/linearizable_read", "/readyzz"].map(|path| gateway.get(path).0),
        [200, 404, 404]
    );

    // A scrape waits only briefly for the cluster.
    let metrics =
        eventually("a leader", || Some(gateway.get("/metrics").1).filter(|page| page.contains("\netcd_server_has_leader 1\n")));
    for line in [
        "etcd_server_proposals_pending 0",
        "etcd_debugging_mvcc_keys_total 1",
        "etcd_debugging_mvcc_compact_revision 3",
        "etcd_mvcc_db_total_size_in_bytes 515",
        "etcd_server_quota_backend_bytes 2147483648",
        r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 2"#,
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in {metrics}");
    }
}

#[test]
#[ignore = "a long scenario"]
fn a_watcher_that_catches_up_reports_the_revision_that_it_has_reached_and_options_come_from_the_environment() {
    let network = Network::start(None);
    let mut command = command();
    command.arg("gateway").env("PBFT_HOME", network.client()).env("PBFT_GATEWAY_LISTEN", "127.0.0.1:0").env("PBFT_TIMEOUT", "60s");
    command
        .env("PBFT_GATEWAY_WATCH_PROGRESS_NOTIFY_INTERVAL", "100ms")
        .env("PBFT_GATEWAY_ADVERTISE_CLIENT_URLS", "http://a:1,http://b:2");
    let gateway = Gateway::wait_for(Process::spawn(&mut command, network.folder().join("gateway.log")).unwrap(), "API at ");
    assert_eq!(gateway.call("cluster/member/list", json!({}))["members"][0]["clientURLs"], json!(["http://a:1", "http://b:2"]));

    // Each of these fills a response.
    (0..3).for_each(|_| drop(gateway.put("a", vec![0; 600_000])));
    let mut watch = gateway.watch(json!({ "key": base64("a"), "start_revision": 2, "progress_notify": true }));
    for revision in ["2", "3", "4"] {
        let response = watch.next();
        assert_eq!((&response["header"], &response["events"][0]["kv"]["mod_revision"]), (&json!(revision), &json!(revision)));
    }
    assert_eq!(watch.next(), json!({ "header": "4" }));
}

fn every_health_check_is_ordered(network: &Network) {
    let gateway = Gateway::start(network, "net/client-1", &[]);
    let next_sequence = || network.json(&["put", "mark", "1"]).1["sequence"].as_u64().unwrap();
    let before = next_sequence();
    for _ in 0..3 {
        assert_eq!(["/health", "/readyz"].map(|path| gateway.get(path).0), [200, 200]);
        gateway.call("maintenance/alarm", json!({}));
    }
    assert!(next_sequence() > before + 9);
}
