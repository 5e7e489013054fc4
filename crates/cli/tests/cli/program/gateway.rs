//! Tests the gateway's `POST /v1/call`.

use super::{ledger, ledger_network};
use crate::gateway::http::Gateway;
use crate::gateway::{CA, CERTIFICATE, KEY};
use crate::harness::{Network, assert_contains, command, eventually, is_installed, path};
use pbft_localnet::{Process, Signal};
use serde_json::{Value, json};
use std::io::{self, Write};
use std::process::Command;
use std::{fs, thread};

fn start(network: &Network, timeout: &str) -> Gateway {
    start_with(network, timeout, &[])
}

fn start_with(network: &Network, timeout: &str, options: &[&str]) -> Gateway {
    let mut command = command();
    command.args(["gateway", "--listen", "127.0.0.1:0", "--timeout", timeout, "--home", path(&network.client())]).args(options);
    let log = tempfile::NamedTempFile::new_in(network.folder()).unwrap().keep().unwrap().1;
    let mut gateway = Gateway::wait_for(Process::spawn(&mut command, log).unwrap(), "Serving calls at ");
    gateway.url = gateway.url.replace("/v1/call", "");
    gateway
}

fn post(gateway: &Gateway, headers: &str, body: Value) -> (u16, Value) {
    let (status, body) = gateway.request(&format!("POST /v1/call HTTP/1.1{headers}"), &body.to_string());
    let mut body: serde_json::Map<String, Value> = serde_json::from_str(&body).unwrap();
    // tests/application checks the number.
    body.remove("number");
    (status, body.into())
}

fn once(gateway: &Gateway, key: &str, operation: &str) -> (u16, Value) {
    post(gateway, &format!("\r\nIdempotency-Key: {key}"), json!({ "operation": operation }))
}

fn done(result: &str) -> (u16, Value) {
    (200, json!({ "ok": true, "result": result }))
}

#[test]
fn the_gateway_runs_valid_calls_and_refuses_the_others() {
    let network = ledger_network(None);
    the_gateway_answers_calls_under_its_guards(&network);
    a_call_runs_as_it_was_written_or_is_refused_with_the_cause(&network);
}

fn the_gateway_answers_calls_under_its_guards(network: &Network) {
    let gateway = start(network, "60s");
    let call = |body| post(&gateway, "", body);
    assert_eq!(once(&gateway, "first", "open"), done("1000"));
    assert_eq!(call(json!({ "operation_base64": "YmFsYW5jZQ==", "read": true })), done("1000"));
    assert_eq!(once(&gateway, "second", "steal"), (200, json!({ "ok": false, "refused": "unknown operation" })));
    assert_eq!([json!({}), json!({ "operation": "open", "raed": true })].map(|body| call(body).0), [400, 400]);
    assert_eq!(post(&gateway, "\r\nOrigin: http://page.test", json!({ "operation": "open" })).0, 403);
    assert_contains(gateway.error("kv/put", r#"{"key": "YQ=="}"#), "403 7 ");
    let all_keys = gateway.request("POST /v3/kv/range HTTP/1.1", r#"{"key": "AA==", "range_end": "AA=="}"#).1;
    assert_contains(all_keys, r#""value":"MTAwMA==""#);
    assert_eq!(["/health", "/readyz", "/v1/call"].map(|path| gateway.get(path).0), [200, 200, 405]);
    assert_contains(gateway.get("/metrics").1, "pbft_gateway_requests_total{method=\"Call\",code=\"Ok\"} 3\n");
}

fn a_call_runs_as_it_was_written_or_is_refused_with_the_cause(network: &Network) {
    network.succeed("call open");
    let gateway = start(network, "60s");
    let pay = r#"{"operation": "pay bob 5"}"#;
    let refusal = |target: &str, headers: &str, body: &str| {
        let (status, answer) = gateway.request(&format!("POST {target} HTTP/1.1{headers}"), body);
        assert_eq!(status, 400, "{target} {headers} {body}: {answer}");
        answer
    };
    for (body, cause) in [
        (&*format!("{pay}\n{pay}"), "trailing characters at line 2"),
        (r#"{"operation": "pay bob 5"}, "read": true}"#, "trailing characters"),
        (r#"{"operation": "pay bob 5", "read": null}"#, "invalid type: null"),
        (r#"{"operation": "pay bob 5", "operation_base64": null}"#, "invalid type: null"),
        (r#"{"operation": "pay bob 5", "read": "true"}"#, "expected a boolean"),
        (r#"{"read": true, "operation": "pay bob 5", "read": false}"#, "duplicate field `read`"),
        (r#"{"operation": "total", "operation": "pay bob 5"}"#, "duplicate field `operation`"),
        (r#"{"operation": "pay bob 5", "Read": true}"#, "unknown field `Read`"),
        (r#"{"operation": "pay bob 5", "operation_base64": "dG90YWw="}"#, "give either"),
        (r#"["pay bob 5"]"#, "expected one object"),
        ("", "expected one object"),
    ] {
        assert_contains(refusal("/v1/call", "", body), cause);
    }
    assert_contains(refusal("/v1/call?read=true", "", pay), "no query string");
    for headers in ["\r\nIdempotency-Key: \"\"", "\r\nIdempotency-Key: a\r\nIdempotency-Key: b"] {
        assert_contains(refusal("/v1/call", headers, pay), "give one Idempotency-Key");
    }
    // The first chunk is a whole call, which must wait for the end of the body.
    let mut chunked = gateway.connect();
    let chunk = format!("{:x}\r\n{pay}\r\n", pay.len());
    write!(chunked, "POST /v1/call HTTP/1.1\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n{chunk}").unwrap();
    assert_eq!(post(&gateway, "", json!({ "operation": "balance bob", "read": true })), done("0"));
    write!(chunked, "{chunk}0\r\n\r\n").unwrap();
    assert_contains(io::read_to_string(chunked).unwrap(), "trailing characters");

    assert_eq!(gateway.request("POST /v1/call HTTP/1.1\r\nIdempotency-Key: third", &format!("\u{feff} {pay}\r\n")).0, 200);
    assert_eq!(post(&gateway, "", json!({ "operation": "balance bob", "read": true })), done("5"));

    let message =
        "pbft: the call is too large: its JSON may have 1572864 bytes, unless the gateway's --max-request-bytes is raised";
    for bytes in [2 << 20, 4 << 20] {
        let (status, error) = post(&gateway, "", json!({ "operation": "x".repeat(bytes) }));
        assert_eq!((status, &error["message"]), (400, &json!(message)));
    }
}

#[test]
#[ignore = "a long scenario"]
fn calls_over_tls_need_a_trusted_certificate_and_each_caller_has_its_own_keys() {
    if !is_installed("curl") {
        return;
    }
    let network = ledger_network(None);
    network.succeed("call open");
    let kind = |name: &str| format!("{}/tests/cli/gateway/tls/kinds/{name}.crt", env!("CARGO_MANIFEST_DIR"));
    let trusted = kind("trusted");
    let options = ["--cert-file", CERTIFICATE, "--key-file", KEY, "--client-cert-auth", "--trusted-ca-file", &trusted];
    let gateway = start_with(&network, "60s", &options);
    let pay = |certificate: Option<&str>| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", "--cacert", CA, "--write-out", " %{http_code}"]);
        curl.args(["--header", "Idempotency-Key: a", "--data", r#"{"operation": "pay bob 5"}"#]);
        if let Some(certificate) = certificate {
            curl.args(["--cert", certificate, "--key", KEY]);
        }
        String::from_utf8(curl.arg(format!("{}/v1/call", gateway.url)).output().unwrap().stdout).unwrap()
    };
    let balance = || network.json(&["call", "--read", "balance bob"]).1["result"].clone();

    // Without a certificate, or with one from an unknown authority, the handshake fails.
    assert_eq!([pay(None), pay(Some(CERTIFICATE))], [" 000", " 000"]);
    let wrongly_issued = pay(Some(&kind("server-only")));
    assert!(wrongly_issued.ends_with(" 401"), "{wrongly_issued}");
    assert_eq!(balance(), "0");

    for (caller, expected) in [("sha512", "5"), ("sha512", "5"), ("from-p521", "10")] {
        assert_contains(pay(Some(&kind(caller))), r#""result":"paid""#);
        assert_eq!(balance(), expected);
    }
}

#[test]
#[ignore = "a long scenario"]
fn keyed_calls_beyond_the_window_all_run_once() {
    let network = ledger_network(None);
    network.succeed("call open");
    let gateway = &start(&network, "60s");
    thread::scope(|scope| {
        for number in 0..300 {
            scope.spawn(move || {
                assert_eq!(once(gateway, &number.to_string(), "pay bob 1"), done("paid"));
                assert_eq!(once(gateway, &number.to_string(), "pay bob 1"), done("paid"));
            });
        }
    });
    assert_eq!(post(gateway, "", json!({ "operation": "balance bob", "read": true })), done("300"));
}

#[test]
fn keys_on_disk_hold_for_concurrent_retries_after_a_restart_and_after_the_migration() {
    let network = Network::start_with(None, &["--service", &ledger(), "--protocol-version", "3"]);
    let mut gateway = start(&network, "60s");
    assert_eq!(once(&gateway, "a", "open"), done("1000"));
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| assert_eq!(once(&gateway, "b", "pay bob 5"), done("paid")));
        }
    });
    let (status, error) = once(&gateway, "b", "pay bob 6");
    assert_eq!((status, &error["message"]), (422, &json!("pbft: this Idempotency-Key was used for another call")));
    gateway.process.signal(Signal::KILL).unwrap();
    gateway.process.wait().unwrap();

    // The crash has cut the record of the answer short, so only the replicas know it.
    let file = network.client().join("idempotency-keys");
    let records = fs::read(&file).unwrap();
    fs::write(&file, &records[..records.len() - 3]).unwrap();
    let gateway = start(&network, "60s");
    assert_eq!(once(&gateway, "b", "pay bob 5"), done("paid"));
    assert_eq!(once(&gateway, "b", "pay bob 6").0, 422);

    network.succeed("change version --protocol-version 4 --home net/operator");
    network.succeed("change call-time 5s --home net/operator");
    let records = fs::read(&file).unwrap();
    assert_eq!(["b", "c", "c"].map(|key| once(&gateway, key, "pay bob 5")), [done("paid"), done("paid"), done("paid")]);
    assert_eq!(post(&gateway, "", json!({ "operation": "balance bob", "read": true })), done("10"));
    assert_eq!(fs::read(&file).unwrap(), records);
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
    let answer =
        eventually("an answer", || Some(once(&gateway, "a", "pay bob 5")).filter(|(status, _)| *status != 409 && *status < 503));
    assert_eq!(answer, done("paid"));
    assert_eq!(network.json(&["call", "balance bob"]).1["result"], "5");
}
