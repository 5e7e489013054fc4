//! Tests homes whose keys are systemd credentials, and homes that are unusual but valid.

use crate::harness::{Network, Outcome, command, path, pbft, pbft_json};
use crate::offline::testnet;
use pbft_crypto::Digest;
use pbft_node::{Home, check, initialise_data};
use serde_json::json;
use std::fs;
use std::sync::Arc;

#[test]
fn drain_needs_no_keys() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("replica-2");
    fs::remove_dir_all(home.join("keys")).unwrap();
    assert_eq!(pbft_json(&["drain", "--home", path(&home)]), (1, json!({ "ok": false, "replica": 2, "pid": null })));
}

#[test]
fn a_client_finds_its_keys_among_systemd_credentials() {
    let network = Network::start(None);
    let credentials = network.folder().join("credentials");
    fs::rename(network.client().join("keys"), &credentials).unwrap();
    let mut put = command();
    put.args(["put", "a", "b", "--timeout", "60s", "--home"]).arg(network.client()).env("CREDENTIALS_DIRECTORY", credentials);
    let outcome = Outcome::from(put.output().unwrap());
    assert_eq!(outcome.code, 0, "{outcome:?}");
}

#[test]
fn a_client_home_with_a_url_opens_with_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("client-0");
    let config = home.join("config.toml");
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("127.0.0.1:7102", "http://127.0.0.1:7102")).unwrap();
    // This command loads the home without connecting.
    let outcome = pbft(&["key", "rotate-transport", "--home", path(&home)]);
    let warning = format!("pbft: warning: {}: replicas: \"http://127.0.0.1:7102\" is a URL", path(&config));
    assert!(outcome.code == 0 && outcome.stderr.starts_with(&warning), "{outcome:?}");
}

#[test]
fn the_library_check_accepts_a_custom_service() {
    let folder = tempfile::tempdir().unwrap();
    let mut home = Home::load(&testnet(folder.path()).join("replica-0")).unwrap();
    Arc::make_mut(&mut home.genesis).service.name = "ledger".to_owned();
    home.config.listen.set_port(0);
    home.config.http = Some(home.config.listen);
    fs::remove_dir_all(home.data()).unwrap();
    initialise_data(&home.path, Digest::ZERO, home.signing_key.public()).unwrap();
    assert_eq!(check(&home).unwrap(), [""; 0]);
}
