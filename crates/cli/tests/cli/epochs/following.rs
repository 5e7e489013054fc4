//! Tests that replicas, clients and files follow the hand-offs from the genesis.

use super::{AS_OPERATOR, assert_value, new_replica, rotate, wait_for_epoch};
use crate::harness::{Network, assert_error, eventually};
use std::fs;
use std::path::Path;

#[test]
#[ignore = "a long scenario"]
fn r22_a_replica_and_a_client_that_slept_through_two_epochs_catch_up() {
    let mut network = Network::start(None);
    let address = new_replica(&network, "fifth");
    network.succeed(&format!("member add fifth.toml --address {address} {AS_OPERATOR}"));
    network.start_home("fifth");
    wait_for_epoch(&network, 1, 5);
    network.kill(2);
    for limit in [50, 60] {
        network.succeed(&format!("change parameters max_clients={limit} --force {AS_OPERATOR}"));
        network.succeed(&format!("put limit {limit}"));
    }
    network.restart(2);
    wait_for_epoch(&network, 3, 5);

    // A quorum of five is four, so the write needs the sleeper's vote.
    network.kill(0);
    assert_eq!(network.succeed("put a 1 --home net/client-1")["revision"], 4);
    assert_eq!(network.succeed("member list --home net/client-1")["replicas"][4]["address"], address);
}

#[test]
#[ignore = "a long scenario"]
fn r22_backups_and_journals_of_a_later_epoch_verify_with_the_genesis_alone() {
    let mut network = Network::start(None);
    network.succeed("put a 1");
    for (epoch, replica) in [(1, 0), (2, 1)] {
        rotate(&network, replica);
        wait_for_epoch(&network, epoch, 4);
    }
    network.succeed("put b 2");
    network.succeed("status --wait-stable");
    let saved = network.succeed("snapshot save net/replica-0 backup.snapshot");
    assert_eq!(network.succeed("snapshot verify backup.snapshot --genesis net/genesis.toml")["state_root"], saved["state_root"]);

    network.kill(3);
    network.redirect("keygen --replica --output new --join net/replica-3", "new.toml");
    network.succeed(&format!("member replace 3 --with new.toml {AS_OPERATOR}"));
    network.succeed("snapshot restore backup.snapshot --home new");
    network.start_home("new");
    wait_for_epoch(&network, 3, 4);

    network.kill_all();
    network.succeed("audit net/replica-0 net/replica-1 net/replica-2 net/replica-3 new --genesis net/genesis.toml");
    network.succeed("journal verify new");
    [0, 1].into_iter().for_each(|replica| network.restart(replica));
    network.start_home("new");
    assert_value(&network, "a", "1");
    assert_eq!(network.succeed("put c 3")["revision"], 4);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_liar_is_evicted_and_its_proof_stays_valid() {
    let mut network = Network::start(Some("equivocate"));
    network.succeed("put a 1");
    network.wait_until_all_hold_the_evidence();
    assert!(network.line("evidence list").text().contains("pbft member replace 0"));

    let address = new_replica(&network, "new");
    network.succeed(&format!("member replace 0 --with new.toml --address {address} {AS_OPERATOR}"));
    network.start_home("new");
    wait_for_epoch(&network, 1, 4);
    assert_eq!(network.succeed("status")["proven_faulty"], serde_json::json!([]), "the newcomer is not blamed");

    fs::remove_dir_all(network.client().join("evidence")).unwrap();
    let file = eventually("the proof from epoch 0", || network.succeed("evidence list")[0]["file"].as_str().map(str::to_owned));
    assert_eq!(network.succeed(&format!("evidence verify {file} --genesis net/genesis.toml"))["accused"], 0);

    network.kill_all();
    let id = Path::new(&file).file_stem().unwrap().to_str().unwrap();
    network.succeed(&format!("evidence export {id} exported --timeout 100ms"));
    assert_eq!(fs::read(network.folder().join("exported")).unwrap(), fs::read(&file).unwrap(), "a saved proof needs no replica");
}

#[test]
#[ignore = "a long scenario"]
fn r02_a_write_that_ran_before_its_limit_was_lowered_is_answered_from_the_reply_cache() {
    let network = Network::start(None);
    let value = vec![b'v'; 900_000];
    let (_, first) = network.json_with_input(&["put", "large"], &value);
    network.succeed(&format!("change parameters max_request_bytes=65536 {AS_OPERATOR}"));
    wait_for_epoch(&network, 1, 4);
    let (code, again) = network.json_with_input(&["put", "large", "--timestamp", &first["timestamp"].to_string()], &value);
    assert_eq!((code, &again["revision"], &again["sequence"]), (0, &2.into(), &first["sequence"]), "{again}");
    assert_error(network.json_with_input(&["put", "large"], &value), 4, "TooLarge");
}
