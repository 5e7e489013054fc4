//! Tests the JSON output and exit code of every client command against four real replicas.

use crate::harness::{Network, assert_error, eventually, path, pbft};
use pbft_client::Client;
use pbft_message::Timestamp;
use pbft_services::kv::{Action, Command, Expected, KeyRange, Operation, RangeEnd};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Removes the sequence number and timestamp, which differ between runs, and the error text.
fn normalise(mut document: Value) -> Value {
    let fields = document.as_object_mut().expect("an object");
    assert!(fields.remove("sequence").is_some_and(|sequence| sequence.as_u64() > Some(0)), "{fields:?}");
    assert!(fields.remove("timestamp").is_some_and(|timestamp| timestamp.is_u64()), "{fields:?}");
    fields.remove("error");
    document
}

fn check(network: &Network, arguments: &[&str], code: i32, document: Value) {
    let (outcome, found) = network.json(arguments);
    assert_eq!((outcome, normalise(found)), (code, document), "{arguments:?}");
}

fn entry(key: &str, value: &str, create_revision: u64, mod_revision: u64, version: u64) -> Value {
    json!({ "key": key, "value": value, "create_revision": create_revision, "mod_revision": mod_revision, "version": version })
}

#[test]
fn every_client_command_returns_the_expected_document_and_exit_code() {
    let mut network = Network::start(None);
    put_get_and_delete(&network);
    compare_and_swap(&network);
    range_and_transaction(&network);
    binary_keys_and_values(&network);
    refusals_name_their_reason(&network);
    request_status_and_replay(&network);
    status(&network);
    a_replicas_home_shows_its_view(&network);
    a_large_range_is_read_in_pages(&network);
    a_put_has_one_size_limit_with_any_options(&network);
    the_requests_of_the_last_release_can_be_retried(&network);
    a_client_whose_clock_was_ahead_is_told_and_then_served(&network);
    without_a_quorum_the_outcome_is_unknown(&mut network);
}

fn put_get_and_delete(network: &Network) {
    check(network, &["put", "a", "1"], 0, json!({ "ok": true, "revision": 2, "previous_revision": null }));
    check(network, &["put", "a", "-2"], 0, json!({ "ok": true, "revision": 3, "previous_revision": 2 }));
    let found =
        json!({ "ok": true, "key": "a", "value": "-2", "create_revision": 2, "mod_revision": 3, "version": 2, "revision": 3 });
    check(network, &["get", "a"], 0, found);
    let text = network.pbft(&["get", "a"]);
    assert_eq!((text.code, text.text()), (0, "-2"));
    check(network, &["get", "b"], 1, json!({ "ok": false, "key": "b", "revision": 3 }));
    assert_eq!(network.json(&["get", "b"]).1["error"]["code"], "NoSuchKey");
    let missing = network.pbft(&["get", "b"]);
    assert_eq!((missing.code, missing.text()), (1, ""));
    check(network, &["delete", "a"], 0, json!({ "ok": true, "revision": 4, "deleted": 1 }));
    check(network, &["delete", "a"], 1, json!({ "ok": false, "revision": 4, "deleted": 0 }));
}

fn compare_and_swap(network: &Network) {
    let swapped = |revision: u64| json!({ "ok": true, "revision": revision, "swapped": true, "current": null });
    check(network, &["cas", "c", "1", "--expect-absent"], 0, swapped(5));
    check(network, &["cas", "c", "2", "--expect-value", "1"], 0, swapped(6));
    check(network, &["cas", "c", "3", "--expect-revision", "6"], 0, swapped(7));
    let mismatch = json!({ "ok": false, "revision": 7, "swapped": false, "current": entry("c", "3", 5, 7, 3) });
    check(network, &["cas", "c", "4", "--expect-value", "1"], 1, mismatch.clone());
    check(network, &["cas", "c", "4", "--expect-absent"], 1, mismatch.clone());
    check(network, &["cas", "c", "4", "--expect-revision", "6"], 1, mismatch);
    assert_eq!(network.json(&["cas", "c", "4", "--expect-absent"]).1["error"]["code"], "Mismatch");
}

fn range_and_transaction(network: &Network) {
    let transaction = |expected: &str| {
        json!({
            "compare": [{ "key": "c", "target": "value", "op": "=", "value": expected }],
            "success": [{ "op": "put", "key": "d", "value": "4" }, { "op": "delete", "key": "x" }, { "op": "get", "key": "d" }],
            "failure": [{ "op": "get", "key": "x" }, { "op": "range", "all": true, "limit": 1 }],
        })
        .to_string()
    };
    let (code, found) = network.json_with_input(&["txn", "-"], format!("\u{feff}{}", transaction("3")).as_bytes());
    let results = json!([
        { "op": "put", "revision": 8, "previous_revision": null },
        { "op": "delete", "revision": 8, "deleted": 0 },
        { "op": "get", "revision": 8, "kv": entry("d", "4", 8, 8, 1) },
    ]);
    assert_eq!((code, normalise(found)), (0, json!({ "ok": true, "revision": 8, "succeeded": true, "results": results })));

    let file = network.client().join("txn.json");
    std::fs::write(&file, transaction("other")).unwrap();
    let results = json!([
        { "op": "get", "revision": 8, "kv": null },
        { "op": "range", "revision": 8, "kvs": [entry("c", "3", 5, 7, 3)], "more": true },
    ]);
    let failed = json!({ "ok": false, "revision": 8, "succeeded": false, "results": results });
    check(network, &["txn", path(&file)], 1, failed);

    let (c, d) = (entry("c", "3", 5, 7, 3), entry("d", "4", 8, 8, 1));
    let range = |kvs: Value, more: bool| json!({ "ok": true, "kvs": kvs, "more": more, "revision": 8 });
    check(network, &["range", "--from-key"], 0, range(json!([c, d]), false));
    check(network, &["range", "--from-key", "--limit", "1"], 0, range(json!([c]), true));
    check(network, &["range", "d", "--prefix"], 0, range(json!([d]), false));
    check(network, &["range", "a", "--to", "d"], 0, range(json!([c]), false));
    check(network, &["range", "nothing"], 0, range(json!([]), false));
}

fn binary_keys_and_values(network: &Network) {
    let (code, _) = network.json_with_input(&["put", "bytes", "-"], &[0xff, 0]);
    assert_eq!(code, 0);
    let (code, found) = network.json(&["get", "bytes"]);
    assert_eq!((code, &found["value_base64"], found.get("value")), (0, &json!("/wA="), None));
    assert_eq!(network.pbft(&["get", "bytes"]).stdout, [0xff, 0]);
    assert_eq!(network.json(&["cas", "bytes", "YQ==", "--value-base64", "--expect-value", "/wA="]).0, 0);
    assert_eq!(network.json(&["get", "Ynl0ZXM=", "--key-base64"]).1["value"], "a");
}

fn a_put_has_one_size_limit_with_any_options(network: &Network) {
    for put in [&["put", "largest", "-"][..], &["put", "largest", "-", "--prev-kv"]] {
        assert_eq!(network.json_with_input(put, &vec![b'v'; 3 << 19]).0, 0);
        assert_error(network.json_with_input(put, &vec![b'v'; (3 << 19) + 1]), 4, "TooLarge");
        assert_eq!(network.json(&["delete", "largest"]).1["deleted"], 1);
    }
}

fn refusals_name_their_reason(network: &Network) {
    let too_long = "k".repeat(4097);
    let (code, found) = network.json(&["put", &too_long, "v"]);
    assert_eq!((code, &found["ok"], &found["error"]["code"]), (4, &json!(false), &json!("TooLarge")));
    assert!(found["error"]["message"].as_str().unwrap().contains("the key's length"), "{found}");
    assert_error(network.json_with_input(&["put", "k", "-"], &vec![b'v'; 3 << 20]), 4, "TooLarge");
    assert_error(network.json_with_input(&["txn", "-"], b"{\"sucess\": []}"), 2, "Usage");
}

/// The ID of client 0, which is its public signing key.
fn client_key(network: &Network) -> String {
    let shown = pbft(&["genesis", "show", path(&network.genesis()), "-o", "json"]).json();
    shown["clients"][0]["signing_key"].as_str().unwrap().to_owned()
}

fn request_status_and_replay(network: &Network) {
    let client = client_key(network);
    let first = network.json(&["put", "once", "1"]).1;
    let timestamp = first["timestamp"].to_string();
    assert_eq!(network.json(&["put", "once", "1", "--timestamp", &timestamp]), (0, first.clone()), "a replay has no effect");

    let (code, found) = network.json(&["request", "status", &client, &timestamp]);
    assert_eq!((code, &found["state"], &found["sequence"]), (0, &json!("executed"), &first["sequence"]));
    assert_eq!(found["results"], json!([{ "op": "put", "revision": first["revision"], "previous_revision": null }]));
    let (code, found) = network.json(&["request", "status", &client, "99999999999999999"]);
    assert_eq!((code, &found["ok"], &found["state"]), (1, &json!(false), &json!("not_executed")));
    let stranger = pbft(&["keygen", "--output", path(&network.client().join("other")), "-o", "json"]).json();
    let (code, found) = network.json(&["request", "status", stranger["signing_key"].as_str().unwrap(), "1"]);
    assert_eq!((code, &found["ok"], &found["state"]), (1, &json!(false), &json!("unknown_client")));
}

/// Runs `work` with the library's client for the home of client 1.
fn with_second_client(network: &Network, work: impl AsyncFnOnce(Client)) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::open(network.folder().join("net/client-1")).unwrap();
        work(client.with_timeout(Duration::from_secs(60))).await;
    });
}

fn a_large_range_is_read_in_pages(network: &Network) {
    let keys: Vec<String> = (0..1_020).map(|number| format!("page/{number:04}")).collect();
    with_second_client(network, async |client| {
        client.request(keys.iter().map(|key| Operation::put(key, "\u{202e}").encode()).collect()).await.unwrap();
    });
    let outcome = network.pbft(&["-o", "json", "range", "page/", "--from-key"]);
    let found = outcome.json();
    let read: Vec<&str> = found["kvs"].as_array().unwrap().iter().map(|entry| entry["key"].as_str().unwrap()).collect();
    assert_eq!((outcome.code, &found["more"], outcome.stderr.as_str()), (0, &json!(false), ""));
    assert_eq!(read, keys);
    assert!(found["kvs"][0]["value"] == "\u{202e}" && !outcome.text().contains('\u{202e}'), "the JSON must escape it");
}

fn the_requests_of_the_last_release_can_be_retried(network: &Network) {
    let home = network.folder().join("net/client-1");
    for (line, sent) in [
        ("put retried 1", Operation::put("retried", "1").encode()),
        ("range retried", Operation::range("retried", RangeEnd::Start, 0).encode()),
        ("get retried", Operation::get("retried").encode()),
        ("cas retried 2 --expect-value 1", Operation::compare_and_swap("retried", Expected::Value(b"1"[..].into()), "2").encode()),
        ("delete retried", Command::Action(Action::Delete { keys: KeyRange::key("retried"), previous: false }).encode()),
    ] {
        let mut first = None;
        with_second_client(network, async |client| first = Some(client.request(vec![sent]).await.unwrap()));
        let first = first.unwrap();
        let retried = network.succeed(&format!("{line} --home {} --timestamp {}", path(&home), first.timestamp.0));
        assert_eq!(retried["sequence"], first.sequence.0, "{line}");
    }
}

fn a_client_whose_clock_was_ahead_is_told_and_then_served(network: &Network) {
    let tomorrow = (SystemTime::now() + Duration::from_secs(86_400)).duration_since(UNIX_EPOCH).unwrap().as_micros() as u64;
    with_second_client(network, async |client| {
        let mut requests = tokio::task::JoinSet::new();
        for timestamp in (tomorrow..).take(256) {
            // A larger burst would overload a busy machine.
            if requests.len() >= 8 {
                requests.join_next().await.unwrap().unwrap();
            }
            let client = client.clone();
            requests.spawn(async move { client.retry(Timestamp(timestamp), vec![Operation::get("a").encode()]).await.unwrap() });
        }
        requests.join_all().await;
    });
    let home = network.folder().join("net/client-1");
    let put = || network.json(&["--home", path(&home), "put", "late", "1"]);
    eventually("the client to learn the floor", || {
        let (code, found) = put();
        assert_eq!((code, &found["error"]["code"]), (4, &json!("TooOld")));
        found["error"]["message"].as_str().unwrap().contains("ahead of its clock").then_some(())
    });
    let (code, found) = put();
    assert_eq!((code, &found["previous_revision"]), (0, &Value::Null), "the refused request must have no effect: {found}");
    assert!(found["timestamp"].as_u64() > Some(tomorrow + 255), "{found}");
}

fn a_replicas_home_shows_its_view(network: &Network) {
    let home = network.home(1);
    let (code, found) = network.json(&["status", "--wait-stable", "--timeout", "60s", "--home", path(&home)]);
    assert_eq!((code, &found["seen_by"], &found["proven_faulty"]), (0, &json!(1), &json!([])), "{found}");
    let [own, peer] = [1, 2].map(|replica| &found["replicas"][replica]);
    assert!(own["pid"].is_u64() && own["executed"].as_u64() > Some(0) && peer.get("pid").is_none(), "{found}");
    eventually("replica 1 to find nothing wrong with the others", || {
        let (_, found) = network.json(&["doctor", "--home", path(&home)]);
        let mut findings = found["findings"].as_array().unwrap().iter();
        findings.all(|finding| finding["code"] == "DiskFills" || finding["code"] == "TimeoutRaised").then_some(())
    });
    assert_error(network.json(&["get", "a", "--home", path(&home)]), 3, "Configuration");
}

fn status(network: &Network) {
    // On a busy machine, a view change may be in progress.
    let (code, found) = eventually("all replicas to be active in one view", || {
        let (code, found) = network.json(&["status", "--wait-stable", "--timeout", "30s"]);
        let is_settled = |replica: &Value| replica["active"] == true && replica["view"] == found["replicas"][0]["view"];
        found["replicas"].as_array().unwrap().iter().all(is_settled).then_some((code, found))
    });
    assert_eq!((code, &found["n"], &found["f"], &found["quorum"]), (0, &json!(4), &json!(1), &json!(3)));
    let replicas = found["replicas"].as_array().unwrap();
    assert_eq!(replicas.len(), 4);
    let root = replicas[0]["state_root"].as_str().unwrap();
    assert!(root.len() == 64 && root.bytes().all(|digit| digit.is_ascii_hexdigit()), "{root}");
    for (number, replica) in replicas.iter().enumerate() {
        assert_eq!((&replica["replica"], &replica["reachable"]), (&json!(number), &json!(true)));
        assert_eq!((&replica["state_root"], &replica["executed"]), (&json!(root), &replica["stable_checkpoint"]));
        assert!(replica["executed"].as_u64() > Some(0) && replica["peers_up"] == 3, "{replica}");
        assert!(replica["refused"].is_object() && replica["pid"].is_u64() && replica["version"].is_string(), "{replica}");
        assert!(replica["view_changes"].is_u64() && replica["evidence"] == 0, "{replica}");
    }
    let primaries = replicas.iter().filter(|replica| replica["role"] == "primary").count();
    assert_eq!(primaries, 1);
    let table = network.pbft(&["status"]);
    assert!(table.code == 0 && table.text().contains("primary") && !table.text().contains('\u{1b}'), "{table:?}");
    assert_eq!(network.pbft(&["evidence", "list", "-o", "json"]).json(), json!([]));
}

fn without_a_quorum_the_outcome_is_unknown(network: &mut Network) {
    network.kill(2);
    assert_eq!(network.json(&["put", "three", "are enough"]).0, 0);
    let (code, found) = network.json(&["status"]);
    assert_eq!((code, &found["replicas"][2]), (0, &json!({ "replica": 2, "reachable": false })));
    eventually("the doctor to report the missing replica first", || {
        let (code, found) = network.json(&["doctor"]);
        assert_eq!((code, &found["ok"]), (1, &json!(false)), "{found}");
        (found["findings"][0]["code"] == "Unreachable" && found["findings"][0]["replica"] == 2).then_some(())
    });
    eventually("replica 1 to miss replica 2", || {
        let (_, found) = network.json(&["status", "--home", path(&network.home(1))]);
        (found["replicas"][2] == json!({ "replica": 2, "reachable": false })).then_some(())
    });
    assert_error(network.json(&["status", "--home", path(&network.home(2))]), 5, "Unreachable");
    network.kill(3);
    // A value is not sent while the sealed ranges are unknown (R38).
    let (code, found) = network.json(&["put", "two", "are not", "--timeout", "2s"]);
    assert_eq!((code, &found["error"]["code"]), (5, &json!("NoQuorum")));
    assert!(!found["error"]["message"].as_str().unwrap().contains("request status"), "{found}");
    let (code, found) = network.json(&["del", "two", "--timeout", "5s"]);
    assert_eq!((code, &found["ok"], &found["error"]["code"]), (5, &json!(false), &json!("NoQuorum")));
    let message = found["error"]["message"].as_str().unwrap();
    assert!(
        message.contains(&format!("pbft request status {}", client_key(network))) && message.contains("--timestamp"),
        "{message}"
    );
    let operator = network.folder().join("net/operator");
    let revoked = pbft(&["client", "revoke", &client_key(network), "--home", path(&operator), "--timeout", "1s"]);
    assert_eq!(revoked.code, 5);
    assert!(!revoked.stderr.contains("--timestamp"), "client revoke has no --timestamp option: {revoked:?}");
    let (code, found) = network.json(&["status", "--timeout", "1s"]);
    assert_eq!((code, &found["ok"], &found["error"]["code"]), (5, &json!(false), &json!("NoQuorum")));
    assert_eq!(found["replicas"].as_array().unwrap().len(), 4);
    assert_eq!(network.json(&["status", "--wait-stable", "--timeout", "1s"]).0, 5);
    assert_eq!(network.json(&["evidence", "list", "--timeout", "5s"]).0, 0, "listing evidence needs no quorum");
}

#[test]
fn an_unknown_client_is_refused() {
    let network = Network::start(None);
    let stranger = network.client().join("stranger");
    let made = pbft(&["keygen", "--output", path(&stranger)]);
    assert_eq!(made.code, 0, "{made:?}");
    for file in ["config.toml", "genesis.toml", "keys/transport.key"] {
        std::fs::copy(network.client().join(file), stranger.join(file)).unwrap();
    }
    let (code, found) = network.json(&["get", "a", "--home", path(&stranger)]);
    assert_eq!((code, &found["error"]["code"]), (4, &json!("UnknownClient")), "a known connection, an unknown signing key");

    std::fs::copy(network.client().join("keys/signing.key"), stranger.join("keys/transport.key")).unwrap();
    for command in [&["get", "a"][..], &["status"]] {
        // A refusal by all replicas must end the command. If it waited for the timeout, this test would hang.
        let (code, found) = network.json(&[command, &["--home", path(&stranger), "--timeout", "1h"]].concat());
        assert_eq!((code, &found["error"]["code"]), (4, &json!("ConnectionRefused")), "an unknown transport key");
        assert!(found["error"]["message"].as_str().unwrap().contains("transport key is unknown or revoked"), "{found}");
    }
}
