//! Tests the gateway's `POST /v1/call`.

use super::ledger_network;
use crate::gateway::http::Gateway;
use crate::harness::{Network, assert_contains, command, eventually, path};
use pbft_localnet::{Process, Signal};
use serde_json::{Value, json};
use std::{fs, thread};

fn start(network: &Network, timeout: &str) -> Gateway {
    let mut command = command();
    command.args(["gateway", "--listen", "127.0.0.1:0", "--timeout", timeout, "--home", path(&network.client())]);
    let log = tempfile::NamedTempFile::new_in(network.folder()).unwrap().keep().unwrap().1;
    let mut gateway = Gateway::wait_for(Process::spawn(&mut command, log).unwrap(), "Serving calls at ");
    gateway.url = gateway.url.replace("/v1/call", "");
    gateway
}

fn post(gateway: &Gateway, headers: &str, body: Value) -> (u16, Value) {
    let (status, body) = gateway.request(&format!("POST /v1/call HTTP/1.1{headers}"), &body.to_string());
    (status, serde_json::from_str(&body).unwrap())
}

fn once(gateway: &Gateway, key: &str, operation: &str) -> (u16, Value) {
    post(gateway, &format!("\r\nIdempotency-Key: {key}"), json!({ "operation": operation }))
}

fn done(result: &str) -> (u16, Value) {
    (200, json!({ "ok": true, "result": result }))
}

#[test]
fn the_gateway_answers_calls_under_its_guards() {
    let network = ledger_network(None);
    let gateway = start(&network, "60s");
    let call = |body| post(&gateway, "", body);
    assert_eq!(call(json!({ "operation": "open" })), done("1000"));
    assert_eq!(call(json!({ "operation_base64": "dG90YWw=", "read": true })), done("1000"));
    assert_eq!(call(json!({ "operation": "steal" })), (200, json!({ "ok": false, "refused": "unknown operation" })));
    assert_eq!([json!({}), json!({ "operation": "open", "raed": true })].map(|body| call(body).0), [400, 400]);
    assert_eq!(post(&gateway, "\r\nOrigin: http://page.test", json!({ "operation": "open" })).0, 403);
    assert_eq!(gateway.error("kv/put", "{}"), "501 12 pbft: this cluster's service is not the key-value store: use POST /v1/call");
    assert_eq!(["/health", "/readyz", "/v1/call"].map(|path| gateway.get(path).0), [200, 200, 405]);
    assert_contains(gateway.get("/metrics").1, "pbft_gateway_requests_total{method=\"Call\",code=\"Ok\"} 3\n");
}

#[test]
fn retries_with_a_key_run_once_also_concurrently_and_after_a_restart() {
    let network = ledger_network(None);
    let mut gateway = start(&network, "60s");
    assert_eq!(once(&gateway, "a", "open"), done("1000"));
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| assert_eq!(once(&gateway, "b", "pay bob 5"), done("paid")));
        }
    });
    let (status, error) = once(&gateway, "b", "pay bob 6");
    assert_eq!((status, &error["message"]), (400, &json!("pbft: this Idempotency-Key was used for another call")));
    gateway.process.signal(Signal::KILL).unwrap();
    gateway.process.wait().unwrap();

    // The crash has cut the record of the answer short, so only the replicas know it.
    let file = network.client().join("idempotency-keys");
    let records = fs::read(&file).unwrap();
    fs::write(&file, &records[..records.len() - 3]).unwrap();
    let gateway = start(&network, "60s");
    assert_eq!(once(&gateway, "b", "pay bob 5"), done("paid"));
    assert_eq!(once(&gateway, "b", "pay bob 6").0, 400);
    assert_eq!(post(&gateway, "", json!({ "operation": "balance bob" })), done("5"));
}

#[test]
fn a_retry_after_an_unknown_outcome_runs_once() {
    let mut network = ledger_network(None);
    network.succeed("call open");
    let gateway = start(&network, "300ms");
    eventually("the gateway to be ready", || (gateway.get("/readyz").0 == 200).then_some(()));
    network.kill(2);
    network.kill(3);
    assert_eq!(once(&gateway, "a", "pay bob 5").0, 504);
    network.restart(2);
    network.restart(3);
    let answer = eventually("an answer", || Some(once(&gateway, "a", "pay bob 5")).filter(|(status, _)| *status < 503));
    assert_eq!(answer, done("paid"));
    assert_eq!(network.json(&["call", "balance bob"]).1["result"], "5");
}
