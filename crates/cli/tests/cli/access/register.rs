//! Tests `pbft register`, and what else rests on the register (R37).

use super::{AS_BETA, AS_OPERATOR, signing_key, with_accounts};
use crate::gateway::http::{Gateway, base64};
use crate::harness::{Network, assert_contains, eventually};
use pbft_crypto::Digest;
use serde_json::{Value, json};

fn with_log() -> Network {
    let network = with_accounts(Some("wrong-replier"));
    network.succeed(&format!("account guard shared/log/ --threshold 2 --of alpha,beta --append {AS_OPERATOR}"));
    network
}

/// Proposes one action as alpha, and returns the command with which beta approves it.
fn propose(network: &Network, action: &Value) -> String {
    network.shell().write("write.json", json!({ "success": [action] }).to_string());
    let write = &network.succeed("joint propose write.json")["joint_write"];
    format!("joint approve {} {} {AS_BETA}", write["id"].as_str().unwrap(), write["digest"].as_str().unwrap())
}

fn column(entries: &Value, field: &str) -> Value {
    entries.as_array().unwrap().iter().map(|entry| entry[field].clone()).collect()
}

#[test]
#[ignore = "a long scenario"]
fn r37_the_register_lists_what_was_approved_and_outlasts_a_compaction_and_a_succession() {
    let mut network = with_log();
    for key in ["1", "2", "3/a", "3/b"] {
        network.succeed(&format!("put shared/log/{key} paid {AS_BETA}"));
    }
    network.succeed(&propose(&network, &json!({ "op": "delete", "key": "shared/log/1" })));
    network.succeed(&propose(&network, &json!({ "op": "delete", "key": "shared/log/3/", "prefix": true })));
    assert_eq!(network.succeed("get shared/ --prefix --count-only")["count"], 1);
    network.succeed(&format!("change quota 1GiB {AS_OPERATOR}"));
    network.succeed(&format!("account grant alpha --compact {AS_OPERATOR}"));
    network.succeed("put alpha/key value");
    network.succeed("compact 8");

    let entries = network.succeed("register")["entries"].clone();
    let kinds = ["policy", "policy", "policy", "policy", "joint_write", "joint_write", "configuration", "policy"];
    assert_eq!(column(&entries, "type"), json!(kinds));
    let [alpha, beta, operator] = ["client-0", "client-1", "operator"].map(|home| signing_key(&network, &format!("net/{home}")));
    assert_eq!((&entries[3]["approvers"], &entries[4]["approvers"]), (&json!([operator]), &json!([alpha, beta])));
    assert_eq!(column(&entries[5]["keys"], "key"), json!(["shared/log/3/a", "shared/log/3/b"]));
    let paid = Digest::plain_sha256(b"paid");
    assert_eq!(entries[4]["keys"][0]["replaced"], json!({ "revision": 2, "sha256": paid }));
    assert_eq!(column(&network.succeed(&format!("register {AS_OPERATOR}"))["entries"], "number"), json!([1, 2, 3, 4, 7, 8]));
    assert_eq!(column(&network.succeed("register --key shared/log/3/b")["entries"], "number"), json!([6]));
    network.shell().fail("register --entry 9", 1, "NoSuchEntry");

    let versions = network.succeed("history shared/log/1")["versions"].clone();
    assert_eq!([column(&versions, "type"), column(&versions, "sha256")], [json!(["delete", "put"]), json!([null, paid])]);
    network.succeed("register --entry 5 --receipt proof");
    let proven = network.line("receipt verify proof --genesis net/genesis.toml");
    assert_eq!(proven.code, 0);
    assert_contains(
        proven.text(),
        &format!(r#"deleted "shared/log/1"; the value of revision 2 by account beta had SHA-256 {paid}"#),
    );

    network.succeed("status --wait-stable");
    network.succeed("snapshot save net/replica-1 backup");
    network.refuse("snapshot load backup --genesis net/genesis.toml", "WouldLoseRecords");
    network.kill_all();
    network.succeed(&format!("recover backup {} --output successor {AS_OPERATOR}", network.successor_replicas()));
    network.start_successor();
    assert_eq!(network.succeed("register")["entries"], entries);
    network.refuse("put shared/log/1 unpaid", "PermissionDenied");
}

#[test]
#[ignore = "a long scenario"]
fn r37_a_suspended_key_loses_its_joint_writes_and_its_gateway_says_why_it_fails() {
    let network = with_log();
    network.succeed(&format!("put shared/log/1 paid {AS_BETA}"));
    let approval = propose(&network, &json!({ "op": "put", "key": "shared/log/1", "value": "forged" }));
    let gateway = Gateway::start(&network, "net/client-0", &[]);
    network.succeed(&format!("account suspend {}", signing_key(&network, "net/client-0")));

    network.refuse(&approval, "NoSuchJointWrite");
    assert_eq!(network.line(&format!("get shared/log/1 {AS_BETA}")).text().trim(), "paid");
    let read = || gateway.error("kv/range", json!({ "key": base64("alpha/key") }));
    eventually("the gateway to name the cause", || read().find("its key may be suspended or revoked"));
}

#[test]
fn r37_an_upgrade_ends_the_joint_writes_of_keys_that_were_suspended_before_it() {
    let network = Network::start_with_store(None, 4);
    super::create_accounts(&network);
    let guard = network.succeed(&format!("account guard shared/log/ --threshold 2 --of alpha,beta --append {AS_OPERATOR}"));
    assert_contains(guard["warnings"].to_string(), "version 5");
    assert_contains(network.line("register").stderr, "this store has no register");
    let approval = propose(&network, &json!({ "op": "put", "key": "shared/log/1", "value": "forged" }));
    let suspension = network.line(&format!("account suspend {}", signing_key(&network, "net/client-0")));
    assert_contains(suspension.stderr, "version 5");
    assert_contains(network.line(&format!("joint list {AS_BETA}")).stderr, "a suspended key's proposals and approvals still count");

    network.succeed(&format!("change version --service-version 5 {AS_OPERATOR}"));
    network.refuse(&approval, "NoSuchJointWrite");
    let listed = network.succeed(&format!("register {AS_BETA}"));
    assert_eq!((column(&listed["earlier_changes"], "epoch"), &listed["entries"]), (json!([1]), &json!([])));
}
