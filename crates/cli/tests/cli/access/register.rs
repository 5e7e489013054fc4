//! Tests `pbft register`, and what else rests on the register (R37).

use super::{AS_BETA, AS_OPERATOR, signing_key, with_accounts};
use crate::gateway::http::{Gateway, base64};
use crate::harness::{Network, assert_contains, eventually, path};
use crate::receipts::python_verifier;
use pbft_client::ClientHome;
use pbft_crypto::Digest;
use pbft_kv::Store;
use pbft_services::kv::{Action, Put, Transaction};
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
fn r37_the_python_verifier_says_who_approved_each_kind_of_entry() {
    let network = with_log();
    network.succeed(&format!("put shared/log/1 paid {AS_BETA}"));
    network.succeed(&propose(&network, &json!({ "op": "put", "key": "shared/log/1", "value": "refunded" })));
    network.succeed(&propose(&network, &json!({ "op": "put", "key": "shared/log/\nvalid: forged", "value": "" })));
    network.succeed(&format!("change quota 1GiB {AS_OPERATOR}"));
    network.succeed("register --receipt proof");

    let (code, said) = python_verifier(&[path(&network.folder().join("proof")), "--genesis", path(&network.genesis())]);
    assert_eq!(code, 0, "{said}");
    let [alpha, beta, operator] = ["client-0", "client-1", "operator"].map(|home| signing_key(&network, &format!("net/{home}")));
    let [paid, refunded] = ["paid", "refunded"].map(|value| Digest::plain_sha256(value.as_bytes()));
    for words in [
        format!("approved by the operators {operator}\n"),
        format!("let client {beta} act for 'beta', with all of its rights\n"),
        "let 'beta' write the keys that begin with 'shared/'\n".to_owned(),
        "require the approval of 2 of ['alpha', 'beta'] for changes to the keys that begin with 'shared/log/', except".to_owned(),
        format!("proposed by account 'alpha' with key {alpha}\n"),
        format!("approved by account 'beta' with key {beta}\n"),
        format!("put 'shared/log/1': the value of revision 3 with SHA-256 {refunded}; before, it had the value of revision 2"),
        format!("with SHA-256 {paid}, written by account 'beta' with key {beta} at "),
        r"put 'shared/log/\nvalid: forged'".to_owned(),
        "set the quota in bytes to 1073741824\n".to_owned(),
    ] {
        assert_contains(&said, &words);
    }
}

#[test]
#[ignore = "a long scenario"]
fn r37_a_late_approval_is_told_already_done_after_any_number_of_entries() {
    let network = with_log();
    let approval = propose(&network, &json!({ "op": "put", "key": "shared/log/1", "value": "paid" }));
    network.succeed(&approval);
    // Alpha's proposals in this range run at once.
    network.succeed(&format!("account guard shared/own/ --threshold 1 --of alpha,beta {AS_OPERATOR}"));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = Store::new(ClientHome::load(network.client()).unwrap().connect().unwrap());
        for _ in 0..600 {
            let success = vec![Action::Put(Put::new("shared/own/key", ""))];
            store.propose(Transaction { success, ..Transaction::default() }, 60).await.unwrap();
        }
    });
    let late = network.succeed(&approval);
    assert_eq!((&late["already_done"], &late["register_entry"]["number"]), (&json!(true), &json!(5)));
    network.refuse(&format!("joint approve 1 {} {AS_BETA}", Digest::ZERO), "NoSuchJointWrite");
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
#[ignore = "a long scenario"]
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
