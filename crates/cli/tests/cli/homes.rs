//! Tests homes whose keys are systemd credentials, and homes that are unusual but valid.

use crate::epochs::wait_for_epoch;
use crate::harness::{Network, Outcome, Shell, assert_contains, command, path, pbft, pbft_json};
use crate::offline::testnet;
use pbft_crypto::Digest;
use pbft_localnet::free_ports;
use pbft_message::SequenceNumber;
use pbft_node::{Home, RunError, check_with, initialise_data};
use pbft_protocol::service::{Context, Service};
use pbft_services::kv::{KeyValueStore, Operation};
use serde_json::json;
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::sync::Arc;

/// Checks the home of a replica of the store.
pub fn check(home: &Home) -> Result<Vec<String>, RunError> {
    check_with(home, KeyValueStore::new(&home.genesis.service))
}

#[test]
fn drain_needs_no_keys() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("replica-2");
    fs::remove_dir_all(home.join("keys")).unwrap();
    assert_eq!(pbft_json(&["drain", "--home", path(&home)]), (1, json!({ "ok": false, "replica": 2, "pid": null })));
}

#[test]
fn drain_takes_the_quorum_away_only_by_force() {
    let mut network = Network::start(None);
    network.kill(3);
    assert_contains(network.shell().fail("drain --home net/replica-1", 4, "WouldLoseQuorum"), "First bring back replica 3");
    network.succeed("put a b");
    network.succeed("drain --force --home net/replica-1");
    assert_eq!(network.wait_for_exit(1).0, Some(0));
}

#[test]
#[ignore = "a long scenario"]
fn drain_stops_a_replica_that_it_cannot_ask_only_by_force() {
    let mut network = Network::start(None);
    // Another replica's endpoint cannot speak for this one.
    let other = Home::read_config(&network.home(2)).unwrap().http_address();
    let drain = format!("drain --home net/replica-1 --http {other}");
    assert_contains(network.shell().fail(&drain, 5, "Unreachable"), "give --force. Nothing was stopped");
    network.succeed("status --home net/replica-1");
    network.succeed(&format!("{drain} --force"));
    assert_eq!(network.wait_for_exit(1).0, Some(0));
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_check_compares_the_replay_of_an_ended_epoch_with_its_hand_off() {
    let mut network = Network::start(None);
    network.succeed("put a b");
    network.succeed("change quota 1GiB --home net/operator");
    wait_for_epoch(&network, 1, 4);
    network.kill_all();
    let home = Home::load(&network.home(1)).unwrap();
    check(&home).unwrap();

    let mut other = KeyValueStore::new(&home.genesis.service);
    let context =
        Context { client: home.genesis.clients[0].signing_key, time: 1, sequence: SequenceNumber(1), max_result_bytes: 1024 };
    other.execute(&context, &Operation::put("stray", "value").encode());
    let refusal = check_with(&home, other).unwrap_err();
    assert!(matches!(refusal, RunError::ReplayDiffers { .. }), "{refusal}");
}

#[test]
fn data_commands_name_an_operators_home_as_the_cause() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("operator");
    for line in ["put a b", "get a --prefix", "lease list", "joint list", "watch a", "import", "gateway --listen 127.0.0.1:0"] {
        let outcome = Outcome::from(command().args(line.split(' ')).env("PBFT_HOME", &home).output().unwrap());
        assert!(outcome.code == 4 && outcome.stderr.contains("this is an operator's home"), "{line}: {outcome:?}");
    }
}

#[test]
fn a_replicas_next_keys_belong_to_the_owner_of_its_present_key() {
    let folder = tempfile::tempdir().unwrap();
    let home = testnet(folder.path()).join("replica-0");
    // Only root can give a file away.
    let _ = chown(home.join("keys/signing.key"), Some(10_001), None);
    assert_eq!(pbft(&["key", "rotate", "--home", path(&home)]).code, 0);
    let owner = |name: &str| home.join("keys").join(name).metadata().unwrap().uid();
    assert_eq!(pbft_node::NEXT_KEY_FILES.map(owner), [owner("signing.key"); 2]);

    // A link in the place of a key must not give its target away.
    let [next, _] = pbft_node::NEXT_KEY_FILES;
    fs::remove_file(home.join("keys").join(next)).unwrap();
    std::os::unix::fs::symlink("../config.toml", home.join("keys").join(next)).unwrap();
    let before = owner(next);
    assert_ne!(pbft(&["key", "rotate", "--home", path(&home)]).code, 0);
    assert_eq!(owner(next), before);
}

#[test]
#[ignore = "a long scenario"]
fn check_accepts_a_newcomer_once_it_is_admitted_and_warns_of_the_replica_that_it_replaced() {
    let mut network = Network::start(None);
    let listen = free_ports(1).unwrap()[0];
    network.redirect(&format!("keygen --replica --output new --join net/client-0 --listen {listen}"), "new.toml");
    let check_home = |path: &std::path::Path| check(&Home::load(path).unwrap());
    let newcomer = network.folder().join("new");
    let refusal = check_home(&newcomer).unwrap_err().to_string();
    for words in ["the genesis does not name this key", "pbft organisation admit or replace", "pbft member add or replace"] {
        assert_contains(&refusal, words);
    }
    network.succeed("member replace 3 --with new.toml --home net/operator");
    network.wait_for_exit(3);
    assert!(!check_home(&newcomer).unwrap().concat().contains("not a member"));
    let of_removed = check_home(&network.home(3)).unwrap().concat();
    assert_contains(&of_removed, "not a member of the newest epoch");
    assert!(!of_removed.contains("member restore"), "{of_removed}");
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

#[test]
fn a_proxys_password_is_neither_copied_into_a_public_file_nor_printed() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.succeed("testnet --replicas 4 --output net");
    let (proxy, config) = ("http://ann:sesame@127.0.0.1:1", shell.read("net/client-0/config.toml"));
    shell.write("net/client-0/config.toml", format!("{config}\n[[routes]]\nmember = '*'\nto = 'tcp://*:1'\nproxy = '{proxy}'\n"));
    shell.succeed("keygen --output new --join net/client-0");
    assert_contains(shell.read("new/config.toml"), proxy);
    assert_eq!(shell.path("new/config.toml").metadata().unwrap().mode() & 0o777, 0o600);

    for (home, command) in [("net/client-0", "get key"), ("net/replica-0", "replica")] {
        let file = format!("{home}/config.toml");
        let config = if home == "net/client-0" { config.clone() } else { shell.read(&file) };
        for mistake in
            [format!("routes = '{proxy}'\n{config}"), format!("routes = ['{proxy}']\n{config}"), format!("replicas = ['{proxy}/']")]
        {
            shell.write(&file, &mistake);
            let refused = shell.line(&format!("{command} --home {home}"));
            assert!(refused.code == 3 && !format!("{refused:?}").contains("sesame"), "{mistake}: {refused:?}");
        }
    }
    assert!(!shell.fail("backup list s3://ann:sesame@bucket/prefix", 3, "Configuration").contains("sesame"));
}

#[test]
fn a_volume_starts_with_the_seals_of_its_secret_and_then_keeps_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.succeed("testnet --replicas 4 --output net");
    shell.script("mkdir -p volume/keys; cp net/client-0/keys/* net/client-0/*.toml volume/keys");
    for uploaded in ["first", "second"] {
        shell.write("volume/keys/seals", uploaded);
        shell.succeed("volume prepare --home volume");
        assert_eq!(shell.read("volume/seals"), "first");
    }
}
