//! Tests `pbft call`, its receipts and its benchmark.

use super::{checkout, ledger_network};
use crate::harness::{Network, assert_contains, assert_error, eventually, path};
use serde_json::json;

#[test]
fn a_call_gets_its_result_or_refusal_despite_a_liar() {
    let network = ledger_network(Some("wrong-replier"));
    let call = |arguments: &[&str]| {
        let outcome = network.pbft(&[&["call"], arguments].concat());
        (outcome.code, outcome.text().to_owned(), outcome.stderr)
    };
    assert_eq!(call(&["open"]), (0, "1000\n".to_owned(), String::new()));
    assert_eq!(call(&["pay bob 5000"]), (7, String::new(), "pbft: refused: insufficient funds\n".to_owned()));
    assert_error(network.json(&["call", "pay bob 5000"]), 7, "CallRefused");

    let (_, paid) = network.json_with_input(&["call"], b"pay bob 5\n");
    assert_eq!(paid["result"], "paid");
    assert_eq!(network.json(&["call", "pay bob 5", "--timestamp", &paid["timestamp"].to_string()]), (0, paid));
    assert_eq!(call(&["--read", "pay bob 5"]).0, 7);
    assert_eq!(network.pbft(&["call", "--read", "--json", "balance bob"]).json(), json!({ "ok": true, "result": "5" }));

    let marked = "\u{feff}balance bob\r\n";
    for input in [marked.as_bytes().to_vec(), marked.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        assert_eq!(network.json_with_input(&["call", "--read"], &input), (0, json!({ "ok": true, "result": "5" })));
    }
    assert_error(network.json_with_input(&["call"], b"\n"), 2, "Usage");
    assert_contains(network.shell().fail("call pay bob 5", 2, "Usage"), r#"put it in quotes, as in pbft call "pay bob 5""#);
    assert_contains(network.shell().fail("put a 1", 4, "PermissionDenied"), "use `pbft call`");
    network.refuse("call open --home net/operator", "PermissionDenied");
}

#[test]
fn receipts_and_the_status_of_a_request_show_text() {
    let network = ledger_network(None);
    let refused = network.line("call steal --receipt refused --json").json();
    network.succeed("call balance --read --receipt read");
    let verify = |file: &str| network.line(&format!("receipt verify {file}")).text().to_owned();
    assert_contains(verify("refused"), "  request: call \"steal\"\n  result:  refused: \"unknown operation\"\n");
    assert_contains(verify("read"), "  request: read \"balance\"\n  result:  \"0\"\n");

    let script = format!("python3 '{}' refused --genesis net/genesis.toml", path(&checkout().join("deploy/verify_receipt.py")));
    assert_contains(network.shell().script(&script), "operation 1: call 'steal': refused with 'unknown operation'");

    let proven = network.succeed("receipt verify refused");
    let status =
        network.line(&format!("request status {} {}", proven["receipts"][0]["client"].as_str().unwrap(), refused["timestamp"]));
    let expected = format!("executed at sequence number {}\nrefused: \"unknown operation\"\n", refused["sequence"]);
    assert_eq!((status.code, status.text()), (1, expected.as_str()));
}

#[test]
fn the_store_takes_no_calls() {
    let network = Network::start(None);
    assert_contains(network.shell().fail("call secret", 3, "WrongService"), "use pbft put");
    let gateway = crate::gateway::http::Gateway::start(&network, "net/client-1", &[]);
    assert_eq!(gateway.request("POST /v1/call HTTP/1.1", r#"{"operation": "secret"}"#).0, 501);
}

#[test]
#[ignore = "a long scenario"]
fn the_benchmark_fills_with_calls_and_reports_refusals() {
    let network = ledger_network(None);
    let home = network.client();
    let bench = |arguments: &[&str]| {
        network.json(
            &[&["bench", "--home", path(&home), "--in-flight", "4", "--warmup", "0s", "--duration", "500ms"], arguments].concat(),
        )
    };
    assert_error(bench(&[]), 2, "Usage");
    let payments = ["--operation", "pay user{key} 100", "--keys", "10"];
    let (_, filled) = bench(&[&payments[..], &["--setup", "open", "--fill"]].concat());
    // A busy machine may answer no call in so short a run.
    let report = eventually("a refusal", || Some(bench(&payments).1).filter(|report| report["errors"].as_u64() > Some(0)));
    for run in [&filled, &report] {
        assert_eq!((&run["service"], &run["operations"]), (&json!("ledger"), &json!(0)));
    }
    assert_eq!(
        (&report["first_refusal"], &report["errors_by_name"]["CallRefused"]),
        (&json!("insufficient funds"), &report["errors"])
    );
    assert_eq!(network.json(&["call", "balance user9"]).1["result"], "100");
}
