//! Tests the paths that only a distant gateway or tool takes, beside a replica that lies.

use super::grpc::Connection;
use super::http::{Gateway, base64};
use crate::background::Background;
use crate::harness::{Network, eventually, path, pbft_json};
use serde_json::{Value, json};
use tempfile::TempDir;

struct Distant {
    gateway: Gateway,
    folder: TempDir,
}

impl Distant {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let options = ["--profile", "wan", "--latency", "60ms", "--byzantine", "3=wrong-replier"];
        Self { gateway: Gateway::of_devnet(folder.path(), &options), folder }
    }

    fn pbft(&self, arguments: &[&str]) -> Value {
        self.pbft_as("client-1", arguments)
    }

    fn pbft_as(&self, name: &str, arguments: &[&str]) -> Value {
        let home = self.folder.path().join("net").join(name);
        let (code, output) = pbft_json(&[arguments, &["--home", path(&home), "--timeout", "60s"]].concat());
        assert_eq!(code, 0, "{output}");
        output
    }
}

fn field(list: &Value, pointer: &str) -> Vec<u64> {
    list.as_array().unwrap().iter().map(|item| item.pointer(pointer).unwrap().as_str().unwrap().parse().unwrap()).collect()
}

#[test]
#[ignore = "a long scenario"]
fn r34_ranges_of_several_pages_come_in_every_order_and_a_backlog_of_events_is_exact() {
    let Distant { gateway, .. } = &Distant::start();
    // The key, and the byte of which its value consists, for the revisions from 2 on.
    for (key, byte) in [("a3", 1), ("a1", 5), ("a5", 4), ("a2", 2), ("a4", 3)] {
        gateway.put(key, vec![byte; 525_000]);
    }
    let cases: [(&str, &str, u64, &[u64]); 7] = [
        ("KEY", "ASCEND", 0, &[3, 5, 2, 6, 4]),
        ("KEY", "DESCEND", 0, &[4, 6, 2, 5, 3]),
        ("KEY", "DESCEND", 1, &[4]),
        ("MOD", "DESCEND", 3, &[6, 5, 4]),
        ("CREATE", "ASCEND", 9, &[2, 3, 4, 5, 6]),
        ("VERSION", "DESCEND", 2, &[3, 5]),
        ("VALUE", "ASCEND", 3, &[2, 5, 6]),
    ];
    for (target, order, limit, revisions) in cases {
        let request =
            json!({ "key": base64("a"), "range_end": base64("b"), "sort_target": target, "sort_order": order, "limit": limit });
        let read = gateway.call("kv/range", request);
        assert_eq!(field(&read["kvs"], "/mod_revision"), revisions, "{target} {order}");
        assert_eq!(json!([read["header"], read["count"], read["more"] == true]), json!(["6", "5", revisions.len() < 5]));
    }
    let events = gateway.watch(json!({ "key": base64("a"), "range_end": base64("b"), "start_revision": 2 })).events(5);
    assert_eq!(field(&events.into(), "/kv/mod_revision"), [2, 3, 4, 5, 6]);
}

#[test]
#[ignore = "a long scenario"]
fn r26_watchers_that_are_created_in_turn_share_their_reads_and_miss_nothing() {
    let distant = Distant::start();
    let gateway = &distant.gateway;
    let sequence = || distant.pbft(&["put", "other", "1"])["sequence"].as_u64().unwrap();
    let before = sequence();
    let mut stream = gateway.watch(json!({ "key": base64("0") }));
    for id in 1..1000 {
        let created = stream.exchange(json!({ "create_request": { "key": base64(id.to_string()), "start_revision": id % 2 * 2 } }));
        assert_eq!(created, json!({ "header": "2", "watch_id": id.to_string(), "created": true }));
    }
    for id in ["998", "999"] {
        gateway.put(id, "");
        assert_eq!(stream.next()["watch_id"], id);
    }
    assert!(sequence() < before + 900);
    assert_eq!(stream.exchange(json!({ "progress_request": {} }))["watch_id"], "-1");

    // A shared read hides neither a write nor a compaction that the gateway has acknowledged.
    gateway.watch(json!({ "key": base64("late") }));
    gateway.put("late", "");
    let mut late = gateway.watch(json!({ "key": base64("late") }));
    gateway.call("kv/compaction", json!({ "revision": 6 }));
    assert_eq!(gateway.watch(json!({ "key": base64("late"), "start_revision": 5 })).next()["compact_revision"], "6");
    gateway.put("late", "");
    assert_eq!(field(&late.events(1).into(), "/kv/mod_revision"), [7]);
}

#[test]
#[ignore = "a long scenario"]
fn an_import_in_waves_copies_every_key_and_a_range_reads_them_at_one_revision() {
    let network = Network::start(None);
    let source = Gateway::start(&network, "net/client-1", &["--max-txn-ops", "1500"]);
    let keys = Vec::from_iter((0..1500).map(|number| format!("a{number:04}")));
    let puts = Vec::from_iter(keys.iter().map(|key| json!({ "request_put": { "key": base64(key) } })));
    source.call("kv/txn", json!({ "success": puts }));

    let distant = Distant::start();
    distant.gateway.put("other", "");
    let summary = distant.pbft(&["import", "--endpoints", &source.url, "--prefix", "a"]);
    for (limit, count) in [("0", 1500), ("1200", 1200)] {
        let read = distant.pbft(&["range", "a", "--prefix", "--limit", limit]);
        assert_eq!(
            Vec::from_iter(read["kvs"].as_array().unwrap().iter().map(|entry| entry["key"].as_str().unwrap())),
            keys[..count]
        );
        assert_eq!([&read["more"], &read["revision"]], [&json!(count < 1500), &summary["revision"]]);
    }
}

#[test]
fn a_stream_takes_a_value_of_500_kb_without_a_further_round_trip() {
    assert_eq!(Connection::open(&Distant::start().gateway).stream_window, 512 << 10);
}

#[test]
#[ignore = "a long scenario"]
fn a_backup_loads_in_waves_and_a_watcher_gets_more_pages_of_it_than_are_fetched_at_once() {
    let network = Network::start(None);
    let source = Gateway::start(&network, "net/client-1", &[]);
    let keys = Vec::from_iter((0..48).map(|number| format!("a{number:02}")));
    for key in &keys {
        source.put(key, key.repeat(80_000));
    }
    let file = network.folder().join("backup.snapshot");
    network.succeed("status --wait-stable");
    let save = || pbft_json(&["snapshot", "save", path(&network.home(2)), path(&file)]).1;
    eventually("a backup that is current", || (save()["current"] == true).then_some(()));

    let distant = Distant::start();
    let loaded = distant.pbft(&["snapshot", "load", path(&file), "--genesis", path(&network.genesis())]);
    assert_eq!(loaded, json!({ "ok": true, "loaded": 48, "already_there": 0 }));

    let home = distant.folder.path().join("net/client-1");
    let watch = Background::start(&network, &format!("watch a --prefix --rev 2 -o json --home {}", path(&home)));
    let mut watched = Vec::new();
    for revision in watch.documents(keys.len()) {
        let key = revision["events"][0]["key"].as_str().unwrap().to_owned();
        assert!(revision["events"][0]["value"] == key.repeat(80_000), "{key}");
        watched.push(key);
    }
    watched.sort();
    assert_eq!(watched, keys);
}

#[test]
#[ignore = "a long scenario"]
fn r38_a_range_is_resealed_in_waves() {
    let distant = Distant::start();
    for first in (0..1500).step_by(125) {
        let put = |number| json!({ "request_put": { "key": base64(format!("s/{number:04}")), "value": base64("plain") } });
        distant.gateway.call("kv/txn", json!({ "success": Vec::from_iter((first..first + 125).map(put)) }));
    }
    let (_, created) = pbft_json(&["secret", "create", "--home", path(&distant.folder.path().join("net/client-1"))]);
    distant.pbft_as("operator", &["account", "seal", "s/", "--secret", created["secret"].as_str().unwrap(), "--contact", "alpha"]);
    let counts = |report: Value| json!([report["rewritten"], report["current"], report["skipped"]]);
    assert_eq!(counts(distant.pbft(&["secret", "reseal", "s/"])), json!([1500, 0, 0]));
    assert_eq!(counts(distant.pbft(&["secret", "reseal", "s/"])), json!([0, 1500, 0]));
    assert_eq!(distant.pbft(&["get", "s/1499"])["value"], "plain");
}
