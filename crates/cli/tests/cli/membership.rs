//! Tests `pbft client` and `pbft key`: an operator adds, rotates and revokes clients of a running cluster.

use crate::harness::{Network, Outcome, assert_error, path, pbft, pbft_json};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// Creates the home of a client that is not yet authorised. Returns the home and a file with the client's public keys.
fn new_client(network: &Network) -> (PathBuf, PathBuf) {
    let home = network.folder().join("newcomer");
    let made = pbft(&["keygen", "--output", path(&home)]);
    assert_eq!(made.code, 0, "{made:?}");
    let public = network.folder().join("newcomer.toml");
    fs::write(&public, made.text()).unwrap();
    for file in ["genesis.toml", "config.toml"] {
        fs::copy(network.client().join(file), home.join(file)).unwrap();
    }
    (home, public)
}

fn run(home: &Path, arguments: &[&str]) -> (i32, Value) {
    pbft_json(&[arguments, &["--home", path(home), "--timeout", "20s"]].concat())
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to.join("keys")).unwrap();
    for file in ["genesis.toml", "config.toml", "keys/signing.key", "keys/transport.key"] {
        fs::copy(from.join(file), to.join(file)).unwrap();
    }
}

/// Asserts that the replicas refuse this client's connections. Retries, because a lagging replica may still accept them.
fn assert_refused(home: &Path) {
    let [first, second] = if home.ends_with("operator") { ["client", "list"] } else { ["get", "a"] };
    let ask = || pbft(&[first, second, "--home", path(home), "--timeout", "2s", "-o", "json"]);
    let is_refused = |outcome: &Outcome| (outcome.code, &outcome.json()["error"]["code"]) == (4, &json!("ConnectionRefused"));
    assert!((0..10).any(|_| is_refused(&ask())), "{:?}", ask());
}

#[test]
#[ignore = "a long scenario"]
fn r08_an_operator_rotates_its_own_transport_key() {
    let network = Network::start(None);
    let operator = network.folder().join("net/operator");
    let public = network.folder().join("operator.toml");
    fs::write(&public, pbft(&["key", "rotate-transport", "--home", path(&operator)]).text()).unwrap();
    let rotated = pbft(&["client", "rotate", path(&public), "--home", path(&operator), "--timeout", "5s", "-o", "json"]);
    assert_eq!((rotated.code, &rotated.json()["ok"]), (0, &json!(true)), "{rotated:?}");
    assert_refused(&operator);
    assert_eq!(run(&operator, &["key", "rotate-transport", "--finish"]).0, 0);
    assert_eq!(run(&operator, &["client", "list"]).0, 0);
}

#[test]
#[ignore = "a long scenario"]
fn r08_an_operator_adds_a_client_lists_it_rotates_its_key_and_revokes_it() {
    let mut network = Network::start(None);
    let operator = network.folder().join("net/operator");
    let (home, public) = new_client(&network);
    assert_refused(&home);
    assert_error(run(&network.client(), &["client", "add", path(&public)]), 3, "NotAnOperator");

    let (code, added) = run(&operator, &["client", "add", "--role", "read", path(&public)]);
    assert_eq!((code, &added["ok"]), (0, &json!(true)), "{added}");
    assert_eq!(run(&home, &["get", "a"]).0, 1, "the read is answered: there is no such key");
    assert_error(run(&home, &["put", "a", "1"]), 4, "ReadOnly");
    assert_error(run(&operator, &["client", "add", path(&public)]), 4, "AlreadyAuthorised");

    // A restarted replica recovers the authorised clients by replaying its journal.
    network.restart(3);
    network.kill(2);
    assert_eq!(run(&home, &["get", "a"]).0, 1);
    network.restart(2);

    let (_, listed) = run(&operator, &["client", "list"]);
    let mut roles: Vec<&str> = listed["clients"].as_array().unwrap().iter().map(|row| row["role"].as_str().unwrap()).collect();
    roles.sort_unstable();
    assert_eq!(roles, ["operator", "read", "write", "write"]);

    let stale = network.folder().join("stale");
    copy(&home, &stale);
    assert_eq!(run(&home, &["key", "rotate-transport", "--finish"]).1["error"]["code"], "NotBegun");
    let rotated = pbft(&["key", "rotate-transport", "--home", path(&home)]);
    fs::write(&public, rotated.text()).unwrap();
    assert_eq!(run(&home, &["key", "rotate-transport"]).1["finished"], json!(false), "repeating it keeps the pending key");
    assert_eq!(pbft(&["key", "rotate-transport", "--home", path(&home)]).text(), rotated.text());
    let early = pbft(&["key", "rotate-transport", "--finish", "--home", path(&home), "--timeout", "2s", "-o", "json"]);
    assert_eq!((early.code, &early.json()["error"]["code"]), (4, &json!("ConnectionRefused")), "the new key is not authorised yet");
    assert_eq!(run(&home, &["get", "a"]).0, 1, "the old key still works");
    assert_eq!(run(&operator, &["client", "rotate", path(&public)]).0, 0);
    assert_refused(&home);
    let (code, finished) = run(&home, &["key", "rotate-transport", "--finish"]);
    assert_eq!((code, &finished["finished"]), (0, &json!(true)), "{finished}");
    assert_eq!(run(&home, &["get", "a"]).0, 1);
    assert_refused(&stale);
    assert_error(run(&network.home(0), &["key", "rotate-transport"]), 3, "Replica");

    let key = added["client"].as_str().unwrap();
    assert_error(run(&operator, &["client", "revoke", "0000000000000000"]), 4, "UnknownClient");
    assert_eq!(run(&operator, &["client", "revoke", &key[..12].to_uppercase()]), (0, json!({ "ok": true, "client": key })));
    assert_refused(&home);
    let (code, document) = run(&operator, &["client", "add", path(&public)]);
    assert_eq!((code, &document["error"]["code"]), (4, &json!("Revoked")), "revocation is permanent");
    assert_eq!(run(&network.client(), &["put", "a", "1"]).0, 0, "other clients are unaffected");
}
