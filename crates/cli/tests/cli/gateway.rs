//! Tests `pbft gateway`, `pbft import` and `pbft devnet --etcd`. The comparison with real etcd is in `.ci/deep`.

mod certificates;
mod competition;
mod copies;
mod distance;
mod grpc;
pub mod http;
pub mod import;
mod large_reads;
mod locks;
mod maintenance;
mod options;
mod outages;
mod rotation;
mod state;
mod streams;

use crate::harness::{Network, assert_error, eventually, path, pbft_json};
use http::{Gateway, base64};
use pbft_localnet::Signal;
use serde_json::{Value, json};
use std::fs;

pub const CA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/gateway/tls/ca.crt");
pub const CERTIFICATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/gateway/tls/loopback.crt");
pub const KEY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/gateway/tls/loopback.key");

fn entry(key: &str, value: &str, created: u64, changed: u64, version: u64) -> Value {
    let [created, changed, version] = [created, changed, version].map(|number| number.to_string());
    json!({ "key": base64(key), "value": base64(value), "create_revision": created, "mod_revision": changed, "version": version })
}

#[test]
fn the_gateway_serves_keys_watches_and_leases_while_a_replica_lies() {
    let network = Network::start(Some("wrong-replier"));
    let mut gateway = Gateway::start(&network, "net/client-1", &[]);
    let (a, b) = (base64("a"), base64("b"));
    let mut live = gateway.watch(json!({ "key": a, "prev_kv": true }));
    assert_eq!(gateway.put("a", "1"), json!({ "header": "2" }));
    let update = json!({ "request_txn": { "success": [{ "request_put": { "key": a, "value": base64("2") } }] } });
    let compare = json!({ "key": a, "target": "MOD", "mod_revision": "2" });
    let inner = json!({ "header": {}, "succeeded": true, "responses": [{ "response_put": { "header": { "revision": "3" } } }] });
    assert_eq!(
        gateway.call("kv/txn", json!({ "compare": [compare], "success": [update] })),
        json!({ "header": "3", "succeeded": true, "responses": [{ "response_txn": inner }] })
    );
    let (first, second) = (entry("a", "1", 2, 2, 1), entry("a", "2", 2, 3, 2));
    assert_eq!(
        gateway.call("kv/range", json!({ "key": a, "revision": 2 })),
        json!({ "header": "3", "kvs": [first], "count": "1" })
    );
    assert_eq!(network.line("get a").text().trim_end(), "2");

    // Progress follows the earlier events, and covers revisions of other keys.
    assert_eq!(live.events(2), [json!({ "kv": first }), json!({ "kv": second, "prev_kv": first })]);
    assert_eq!(gateway.call("lease/grant", json!({ "ID": 7, "TTL": 600 })), json!({ "header": "3", "ID": "7", "TTL": "600" }));
    gateway.call("kv/put", json!({ "key": b, "lease": 7 }));
    assert_eq!(live.exchange(json!({ "progress_request": {} })), json!({ "header": "4", "watch_id": "-1" }));

    // A compaction holds even for events that the gateway still has in memory.
    gateway.call("kv/compaction", json!({ "revision": 3 }));
    let compacted = gateway.watch(json!({ "key": a, "start_revision": 2 })).next();
    assert_eq!(compacted, json!({ "header": "4", "canceled": true, "compact_revision": "3" }));
    assert_eq!(gateway.watch(json!({ "key": a, "start_revision": 3, "prev_kv": true })).events(1), [json!({ "kv": second })]);
    assert_eq!(live.exchange(json!({ "cancel_request": { "watch_id": 0 } })), json!({ "header": "4", "canceled": true }));

    // A client may wait for the response's headers before it sends its first request.
    let mut renewals = gateway.stream("lease/keepalive");
    assert_eq!(renewals.status(), 200);
    [7, 8].into_iter().for_each(|id| renewals.send(json!({ "ID": id })));
    assert_eq!(renewals.next(), json!({ "header": "4", "ID": "7", "TTL": "600" }));
    assert_eq!(renewals.next(), json!({ "header": "4", "ID": "8" }));
    assert_eq!(gateway.call("lease/timetolive", json!({ "ID": 7, "keys": true }))["keys"], json!([b]));
    assert_eq!(gateway.call("lease/revoke", json!({ "ID": 7 })), json!({ "header": "5" }));
    assert_eq!(gateway.call("lease/timetolive", json!({ "ID": 7 })), json!({ "header": "5", "ID": "7", "TTL": "-1" }));
    assert_eq!(gateway.call("cluster/member/list", json!({}))["members"][0]["clientURLs"], json!([gateway.url]));
    assert_eq!(gateway.get("/version"), (200, r#"{"etcdcluster":"3.6.0","etcdserver":"3.6.6","storage":"3.6.0"}"#.to_owned()));
    assert!(gateway.get("/metrics").1.contains("pbft_gateway_requests_total{method=\"Put\",code=\"Ok\"} 2\n"));

    // A watcher resumes on the next gateway, from the replicas' history.
    gateway.process.signal(Signal::TERM).unwrap();
    assert_eq!(live.next()["error"]["message"], "etcdserver: server stopped");
    assert!(gateway.process.wait().unwrap().success());
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    let mut resumed = gateway.watch(json!({ "key": b, "start_revision": 4, "filters": ["NOPUT"] }));
    assert_eq!(resumed.events(1), [json!({ "type": "DELETE", "kv": { "key": b, "mod_revision": "5" } })]);
    drop(resumed);
    eventually("the watcher to be released", || gateway.get("/metrics").1.contains("pbft_gateway_watchers 0\n").then_some(()));
}

#[test]
fn refusals_have_etcds_codes_and_texts() {
    let mut network = Network::start_with(None, &["--quota", "4096"]);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    let put = |key: &str, bytes: usize| json!({ "key": base64(key), "value": base64(vec![0; bytes]) });
    assert_eq!(gateway.error("kv/put", "{}"), "400 3 etcdserver: key is not provided");
    assert_eq!(gateway.error("kv/put", put("a", 1_600_000)), "400 3 etcdserver: request is too large");
    assert_eq!(gateway.error("kv/put", put("a", 2_400_000)), "429 8 pbft: a JSON request may have at most 3145728 bytes");
    for malformed in [r#"{"key":"#, r#"{"key":"?"}"#, "[]", r#"{"key":"YQ==","key":"Yg=="}"#] {
        assert!(gateway.error("kv/put", malformed).starts_with("400 3 pbft: malformed"), "{malformed}");
    }
    // Each refused watcher gets one response, and uses up no ID.
    let creation = |request: Value| json!({ "create_request": request });
    let (a, b) = (base64("a"), base64("b"));
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    let mut watches = gateway.stream_with("watch", &[creation(json!({ "key": a, "start_revision": -1 }))]);
    assert_eq!(watches.status(), 200);
    let refusal = |reason| json!({ "header": "1", "watch_id": "-1", "created": true, "canceled": true, "cancel_reason": reason });
    assert_eq!(watches.next(), refusal(compacted));
    for (request, response) in [
        (json!({ "key": a, "watch_id": 3 }), json!({ "header": "1", "watch_id": "3", "created": true })),
        (json!({ "key": a, "watch_id": 3 }), refusal("mvcc: duplicate watch ID provided on the WatchStream")),
        (json!({ "key": b, "range_end": a, "watch_id": 3 }), refusal("mvcc: watcher range is empty")),
        (json!({ "key": b, "range_end": a, "watch_id": 3, "start_revision": i64::MIN }), refusal(compacted)),
        (json!({ "key": a }), json!({ "header": "1", "created": true })),
    ] {
        assert_eq!(watches.exchange(creation(request)), response);
    }
    drop(watches);

    assert_eq!(gateway.error("lease/revoke", json!({ "ID": 1 })), "404 5 etcdserver: requested lease not found");
    assert!(gateway.error("cluster/member/add", "{}").starts_with("501 12 "));
    assert_eq!(gateway.request("POST /v3/kv/nothing HTTP/1.1", ""), (404, "Not Found\n".to_owned()));
    for header in ["Origin: http://page.test", "Host: page.test"] {
        assert_eq!(gateway.request(&format!("POST /v3/kv/put HTTP/1.1\r\n{header}"), &put("a", 1).to_string()).0, 403);
    }

    // The alarm ends by itself once there is room.
    assert_eq!(gateway.call("kv/put", put("a", 3000)), json!({ "header": "2" }));
    assert_eq!(gateway.error("kv/put", put("b", 3000)), "429 8 etcdserver: mvcc: database space exceeded");
    assert_eq!(gateway.call("maintenance/alarm", json!({}))["alarms"][0]["alarm"], "NOSPACE");
    assert_eq!((gateway.get("/health").0, gateway.get("/health?exclude=NOSPACE").0), (503, 200));
    gateway.call("kv/deleterange", json!({ "key": base64("a") }));
    assert_eq!(gateway.call("maintenance/alarm", json!({})), json!({ "header": "3" }));
    assert_eq!(gateway.get("/health"), (200, r#"{"health":"true","reason":""}"#.to_owned()));

    network.redirect("keygen --output reader", "reader.toml");
    for file in ["genesis.toml", "config.toml"] {
        fs::copy(network.client().join(file), network.folder().join("reader").join(file)).unwrap();
    }
    network.succeed("client add --role read reader.toml --home net/operator");
    let reader = Gateway::start(&network, "reader", &[]);
    assert_eq!(reader.call("kv/range", json!({ "key": base64("a") })), json!({ "header": "3" }));
    assert_eq!(reader.error("kv/put", put("a", 1)), "403 7 etcdserver: permission denied");

    let impatient = Gateway::start(&network, "net/client-0", &["--timeout", "500ms"]);
    eventually("the gateway to be ready", || (impatient.get("/readyz").0 == 200).then_some(()));
    network.kill_all();
    assert_eq!(impatient.error("kv/put", put("a", 1)), "503 14 etcdserver: request timed out");
    let paths = ["/readyz", "/readyz/linearizable_read", "/readyz?exclude=linearizable_read", "/livez", "/livez/serializable_read"];
    assert_eq!(paths.map(|path| impatient.get(path).0), [503, 503, 200, 200, 200]);
    assert!(impatient.get("/metrics").1.contains("\netcd_server_has_leader 0\n"));
}

#[test]
fn devnet_starts_a_gateway_and_unsafe_settings_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("net");
    let mut gateway = Gateway::of_devnet(folder.path(), &[]);
    assert_eq!(gateway.put("a", "1"), json!({ "header": "2" }));

    let start = |options: &[&str]| pbft_json(&[&["gateway", "--home", path(&home.join("client-0")), "--listen"], options].concat());
    assert_error(start(&["0.0.0.0:0"]), 2, "Usage");
    assert_error(start(&["127.0.0.1:0", "--client-cert-auth=1"]), 2, "Usage");
    assert_error(start(&["127.0.0.1:0", "--cert-file", KEY, "--key-file", KEY]), 3, "Configuration");
    assert_error(start(&["127.0.0.1:0", "--cert-file", CA, "--key-file", KEY]), 3, "Configuration");
    assert_error(start(&[gateway.url.trim_start_matches("http://")]), 6, "Port");
    gateway.process.signal(Signal::TERM).unwrap();
    assert!(gateway.process.wait().unwrap().success());
}
