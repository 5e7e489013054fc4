//! A program's cluster with four operators and a gateway, as release 0.1.5 stored it. These tests need `python3` and `curl`.

use super::Stored;
use pbft_localnet::Process;
use pbft_tests::{free_port, pbft_gateway};
use serde_json::Value;
use std::process::Command;

/// Repeats the payment that the release's gateway has run, and returns the answer.
fn repeat_payment(stored: &Stored) -> Value {
    let url = format!("http://{}", free_port());
    let mut gateway = pbft_gateway();
    gateway.args(["--home", "net/client-0", "--timeout", "90s", "--listen-client-urls", &url]).current_dir(&stored.folder);
    let _gateway = Process::spawn(&mut gateway, stored.folder.join("gateway.log")).unwrap();
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", "--retry", "90", "--retry-delay", "1", "--retry-connrefused"]);
    curl.args(["--header", "Idempotency-Key: order-17", "--data", r#"{"operation": "pay bob 5"}"#, &format!("{url}/v1/call")]);
    serde_json::from_slice(&curl.output().unwrap().stdout).unwrap()
}

#[test]
fn r08_a_programs_cluster_keeps_its_state_and_needs_approvals_for_clients_after_the_switch() {
    let stored = Stored::unpack("85507981", "consortium");
    let _replicas = stored.start();
    let refused = |line: &str, code| stored.assert_exit(&format!("pbft {line} --timeout 90s -o json"), 4, code);
    stored.assert_output("client list --home net/operator", "clients");
    assert_eq!(repeat_payment(&stored), stored.expected("payment"));
    assert_eq!(stored.call("balance bob")["result"], "5");
    refused("proposal submit withdrawn.toml --home net/client-0", "TooFewSignatures");
    refused("client revoke shop --post --home net/operator", "Unsupported");

    stored.agree("change version --protocol-version 4");
    stored.assert_output("client list --home net/operator", "clients");
    assert_eq!(stored.pbft("client revoke shop --home net/operator-3")["suspended"], true);
    refused("client add shop.toml --home net/operator-3", "PermissionDenied");
    stored.agree("client add shop.toml");
    assert_eq!(stored.pbft("call total --read --home net/shop")["result"], "4000");
    refused("call open --home net/shop", "ReadOnly");
    refused("client add delta.card --post --home net/operator", "Revoked");
}
