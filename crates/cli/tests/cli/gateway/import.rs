//! Tests `pbft import` and the gateway's snapshots, with a second cluster in place of etcd.

use super::http::{Gateway, base64};
use super::{CA, CERTIFICATE, KEY};
use crate::harness::{Network, assert_error, path};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// The entries from `start` on, without those from `b` on, at a revision.
fn entries_at(gateway: &Gateway, start: &str, revision: &Value) -> Value {
    gateway.call("kv/range", json!({ "key": base64(start), "range_end": base64("b"), "revision": revision }))["kvs"].clone()
}

fn entries(gateway: &Gateway, start: &str) -> Value {
    entries_at(gateway, start, &json!(0))
}

/// Saves the gateway's snapshot in the network's folder.
pub fn save_snapshot(gateway: &Gateway, network: &Network) -> PathBuf {
    let (mut stream, mut bytes) = (gateway.stream_with("maintenance/snapshot", &[json!({})]), Vec::new());
    assert_eq!(stream.status(), 200);
    while bytes.len() % 512 != 32 || bytes.len() < 4096 {
        let message = stream.next();
        bytes.extend(BASE64.decode(message["blob"].as_str().unwrap_or_else(|| panic!("{message}"))).unwrap());
    }
    let file = network.folder().join("snapshot.db");
    fs::write(&file, bytes).unwrap();
    file
}

#[test]
#[ignore = "a long scenario"]
fn import_copies_keys_and_leases_over_grpc_with_client_certificates() {
    let (source, target) = (Network::start(None), Network::start(None));
    let plain = Gateway::start(&source, "net/client-0", &[]);
    plain.call("lease/grant", json!({ "ID": 7, "TTL": 600 }));
    let put = |number| json!({ "request_put": { "key": base64(format!("a/{number:03}")), "value": base64("v"), "lease": 7 } });
    plain.call("kv/txn", json!({ "success": (0..100).map(put).collect::<Vec<_>>() }));
    // These make the first page larger than one of the store's results.
    (0..4).for_each(|number| drop(plain.put(&format!("a/-{number}"), vec![b'x'; 1_100_000])));
    plain.put("b", "outside the prefix");

    let secure = Gateway::start(&source, "net/client-1", &["--cert-file", CERTIFICATE, "--key-file", KEY, "--trusted-ca-file", CA]);
    let anonymous = ["import", "--endpoints", &secure.url, "--prefix", "a/", "--timeout", "60s", "--cacert", CA];
    assert_error(target.json(&anonymous), 6, "Etcd");
    let import = [&anonymous[..], &["--cert", CERTIFICATE, "--key", KEY]].concat();
    let (code, summary) = target.json(&import);
    let counts = ["source_revision", "keys", "bytes", "leases"].map(|name| summary[name].as_u64());
    assert_eq!((code, counts), (0, [7, 104, 4_400_616, 1].map(Some)), "{summary}");
    assert_error(target.json(&import), 4, "NotEmpty");

    let copy = Gateway::start(&target, "net/client-1", &[]);
    assert_eq!(copy.call("kv/range", json!({ "key": "AA==", "range_end": "AA==", "count_only": true }))["count"], "104");
    assert_eq!(entries(&copy, "a/0"), entries(&plain, "a/0"));
    assert_eq!(copy.call("lease/timetolive", json!({ "ID": 7 }))["grantedTTL"], "600");
    let (code, summary) = target.json(&["import", "--endpoints", &plain.url, "--prefix", "a/09", "--overwrite"]);
    assert_eq!((code, ["keys", "existing_keys", "leases"].map(|name| summary[name].as_u64())), (0, [10, 10, 0].map(Some)));
    assert_eq!(summary["keeps_revisions"], false);
}

/// Writes 40 keys to `source`, of which `target` can import only the first 32. Returns the source's gateway.
fn interrupt_import(source: &Network, target: &Network) -> Gateway {
    let old = Gateway::start(source, "net/client-0", &[]);
    (0..40).for_each(|number| drop(old.put(&format!("a{number:02}"), "old")));
    // The first page has 32 keys, and the second exceeds the quota.
    old.put("a35", vec![0; 40_000]);
    assert_error(target.json(&["import", "--endpoints", &old.url]), 4, "NoSpace");
    old
}

#[test]
#[ignore = "a long scenario"]
fn r30_an_interrupted_import_resumes_and_catches_up_with_its_source() {
    let (source, target) = (Network::start(None), Network::start_with(None, &["--quota", "40000"]));
    let old = interrupt_import(&source, &target);
    let import = ["import", "--endpoints", &old.url];

    old.put("a03", "new");
    ["a05", "a35"].into_iter().for_each(|key| drop(old.call("kv/deleterange", json!({ "key": base64(key) }))));
    let (code, summary) = target.json(&import);
    let fields = ["is_resumed", "keys", "unchanged_keys", "source_revision", "revision"].map(|name| &summary[name]);
    assert_eq!((code, json!(fields)), (0, json!([true, 38, 30, 45, 45])), "{summary}");
    let new = Gateway::start(&target, "net/client-1", &[]);
    assert_eq!(entries(&new, "a"), entries(&old, "a"));

    // A watcher that had seen everything goes on, and any other is told to read again.
    let mut current = new.watch(json!({ "key": base64("a00"), "start_revision": 46 }));
    new.put("a00", "next");
    assert_eq!(current.events(1)[0]["kv"]["mod_revision"], "46");
    assert_eq!(new.watch(json!({ "key": base64("a00"), "start_revision": 45 })).next()["canceled"], true);
}

fn seal_prefix_a(network: &Network) {
    let created = network.succeed("secret create");
    let secret = created["secret"].as_str().unwrap();
    network.succeed(&format!("account seal a --prefix --secret {secret} --contact alpha --home net/operator"));
}

#[test]
#[ignore = "a long scenario"]
fn r38_small_values_that_grow_by_sealing_are_loaded_and_imported_in_requests_that_fit() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    let put = |number| json!({ "request_put": { "key": base64(format!("a{number:02}")), "value": base64("v") } });
    gateway.call("kv/txn", json!({ "success": (0..100).map(put).collect::<Vec<_>>() }));
    save_snapshot(&gateway, &network);
    network.succeed("status --wait-stable");
    network.succeed("snapshot save net/replica-0 backup");
    // The plain values would fit into one such request, but the sealed ones do not.
    network.succeed("change parameters max_request_bytes=8192 --home net/operator");
    seal_prefix_a(&network);

    for (command, count) in
        [("snapshot load backup --genesis net/genesis.toml", "loaded"), ("import --snapshot snapshot.db", "keys")]
    {
        network.succeed("del a --prefix");
        assert_eq!(network.succeed(command)[count], 100, "{command}");
        assert_eq!(network.succeed("get a99")["value"], "v");
    }
}

#[test]
#[ignore = "a long scenario"]
fn r38_a_resumed_import_recognises_the_values_that_it_has_sealed() {
    let (source, target) = (Network::start(None), Network::start_with(None, &["--quota", "40000"]));
    seal_prefix_a(&target);
    let old = interrupt_import(&source, &target);
    let import = ["import", "--endpoints", &old.url];

    old.put("a03", "new");
    old.put("a35", "small");
    let (code, summary) = target.json(&import);
    assert_eq!((code, &summary["keys"], &summary["unchanged_keys"]), (0, &json!(40), &json!(31)), "{summary}");
    assert_eq!(target.succeed("get a03")["value"], "new");
}

#[test]
#[ignore = "a long scenario"]
fn a_snapshot_taken_during_writes_holds_the_keys_and_leases_of_one_revision() {
    let (source, target) = (Network::start(Some("wrong-replier")), Network::start(None));
    let old = Gateway::start(&source, "net/client-0", &[]);
    [(7, 600), (8, 900)].into_iter().for_each(|(id, ttl)| drop(old.call("lease/grant", json!({ "ID": id, "TTL": ttl }))));
    // More keys than one page of a scan has.
    let key = |number: u32| base64(format!("a{:04}", number % 5000));
    for first in (0..5000).step_by(125) {
        let put = |number| json!({ "request_put": { "key": key(number), "value": key(number), "lease": 7 * (number % 2) } });
        old.call("kv/txn", json!({ "success": (first..first + 125).map(put).collect::<Vec<_>>() }));
    }
    let is_saved = AtomicBool::new(false);
    let file = thread::scope(|scope| {
        scope.spawn(|| {
            for number in (0..).step_by(611).take_while(|_| !is_saved.load(Ordering::Relaxed)).take(5000) {
                let changes =
                    json!([{ "request_put": { "key": key(number) } }, { "request_delete_range": { "key": key(number + 7) } }]);
                old.call("kv/txn", json!({ "success": changes }));
            }
        });
        let file = save_snapshot(&old, &source);
        is_saved.store(true, Ordering::Relaxed);
        file
    });
    let (code, summary) = target.json(&["import", "--snapshot", path(&file)]);
    assert_eq!((code, &summary["leases"]), (0, &json!(2)), "{summary}");
    let new = Gateway::start(&target, "net/client-1", &[]);
    assert_eq!(entries(&new, "a"), entries_at(&old, "a", &summary["source_revision"]));
    assert_eq!(new.call("lease/timetolive", json!({ "ID": 8 }))["grantedTTL"], "900");
    let hash =
        |gateway: &Gateway, revision: &Value| gateway.call("maintenance/hashkv", json!({ "revision": revision }))["hash"].clone();
    assert_eq!(hash(&new, &json!(0)), hash(&old, &summary["source_revision"]));

    let mut bytes = fs::read(&file).unwrap();
    bytes[20_000] ^= 1;
    fs::write(&file, bytes).unwrap();
    assert_error(source.json(&["import", "--snapshot", path(&file), "--overwrite"]), 3, "Configuration");
}

#[test]
fn an_entry_that_is_too_large_is_named() {
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    gateway.put("large", vec![0; 300_000]);
    save_snapshot(&gateway, &network);
    network.succeed("change parameters max_request_bytes=262144 --home net/operator");
    let said = network.shell().fail("import --snapshot snapshot.db --overwrite", 4, "TooLarge");
    assert!(said.contains("key \"large\" has a value of 300000 bytes"), "{said}");
}
