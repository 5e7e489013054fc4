//! Tests `pbft proposal`, `pbft operator`, `pbft change` and client names.

use super::{AS_OPERATOR, wait_for_epoch};
use crate::harness::Network;
use serde_json::json;
use std::fs;

#[test]
fn r22_two_of_three_operators_sign_offline() {
    let network = Network::start(None);
    for (name, threshold) in [("beta", 1), ("gamma", 2)] {
        network.redirect(&format!("keygen --output {name} --join net/operator"), &format!("{name}.toml"));
        network.succeed(&format!("operator add {name}.toml --threshold {threshold} {AS_OPERATOR}"));
        // Without addresses, the home cannot reach the cluster.
        fs::remove_file(network.folder().join(name).join("config.toml")).unwrap();
    }
    let written = network.succeed(&format!("change parameters max_clients=77 {AS_OPERATOR}"));
    assert_eq!((&written["applied"], &written["proposal"]), (&json!(false), &json!("proposal-3.toml")));
    network.succeed("change threshold 3 --proposal rival.toml");
    fs::copy(network.folder().join("proposal-3.toml"), network.folder().join("copy.toml")).unwrap();

    let shown = network.succeed("proposal show proposal-3.toml --genesis net/genesis.toml");
    assert!(shown["effects"][0].as_str().unwrap().starts_with("Set max_clients to 77 "), "{shown}");
    network.refuse("proposal sign proposal-3.toml --home net/client-0", "NotAnOperator");
    assert_eq!(network.succeed("proposal sign proposal-3.toml --home beta")["approved"], false);
    assert_eq!(network.succeed("proposal sign proposal-3.toml --home beta")["approved"], false, "an operator counts once");
    network.refuse("proposal submit proposal-3.toml", "TooFewSignatures");

    let signed = fs::read_to_string(network.folder().join("proposal-3.toml")).unwrap();
    fs::write(network.folder().join("edited.toml"), signed.replace("max_clients = 77", "max_clients = 78")).unwrap();
    network.refuse("proposal show edited.toml", "BadSignature");
    network.succeed("testnet --replicas 4 --output other");
    network.refuse("proposal sign proposal-3.toml --home other/operator", "OtherCluster");

    // Mail and editors may add a byte order mark and change the line ends.
    fs::write(network.folder().join("proposal-3.toml"), format!("\u{feff}{}", signed.replace('\n', "\r\n"))).unwrap();
    network.succeed("proposal sign copy.toml --home gamma");
    network.succeed("proposal sign rival.toml --home beta");
    assert_eq!(network.succeed("proposal sign rival.toml --home gamma")["approved"], true);
    assert_eq!(network.succeed("proposal submit proposal-3.toml copy.toml")["epoch"], 3);
    network.refuse("proposal submit proposal-3.toml copy.toml", "StaleProposal");
    network.refuse("proposal submit rival.toml", "StaleProposal");
    let listed = network.succeed("member list");
    assert_eq!([&listed["epoch"], &listed["signatures_required"], &listed["parameters"]["max_clients"]], [3, 2, 77]);

    let first = listed["operators"][0].as_str().unwrap();
    network.succeed(&format!("operator remove {first}"));
    network.succeed("proposal sign proposal-4.toml --home beta");
    network.succeed("proposal sign proposal-4.toml --home gamma");
    network.succeed("proposal submit proposal-4.toml");
    assert_eq!(network.succeed("member list")["operators"].as_array().unwrap()[..], listed["operators"].as_array().unwrap()[1..]);
}

#[test]
#[ignore = "a long scenario"]
fn r22_only_one_of_two_simultaneous_changes_is_made() {
    let network = Network::start(None);
    for limit in [50, 60] {
        network.succeed(&format!("change parameters max_clients={limit} --proposal {limit}.toml"));
        network.succeed(&format!("proposal sign {limit}.toml {AS_OPERATOR}"));
    }
    let outcomes = std::thread::scope(|scope| {
        let network = &network;
        [(50, 0), (60, 1)]
            .map(|(limit, client)| {
                scope.spawn(move || network.line(&format!("proposal submit {limit}.toml --home net/client-{client}")))
            })
            .map(|thread| thread.join().unwrap())
    });
    let made = match outcomes.each_ref().map(|outcome| outcome.code) {
        [0, 4] => 50,
        [4, 0] => 60,
        _ => panic!("{outcomes:?}"),
    };
    wait_for_epoch(&network, 1, 4);
    assert_eq!(network.succeed("member list")["parameters"]["max_clients"], made);
}

#[test]
fn r22_a_version_that_no_replica_has_is_refused() {
    let network = Network::start(None);
    network.refuse(&format!("change version --service-version 99 {AS_OPERATOR}"), "Unsupported");
    network.refuse(&format!("change version --protocol-version 99 {AS_OPERATOR}"), "Unsupported");
    assert_eq!(network.succeed("member list")["epoch"], 0);
}

#[test]
fn r22_a_client_is_named_and_revoked_by_its_name() {
    let network = Network::start(None);
    network.redirect("keygen --output shop --join net/client-0", "shop.toml");
    network.succeed(&format!("client add shop.toml --name shop {AS_OPERATOR}"));
    network.succeed(&format!("client name shop store {AS_OPERATOR}"));
    assert_eq!(network.succeed("put a 1 --home shop")["revision"], 2);
    network.refuse(&format!("member replace 3 --with shop.toml {AS_OPERATOR}"), "KeyInUse");
    let role = || {
        let listed = network.succeed(&format!("client list {AS_OPERATOR}"));
        listed["clients"].as_array().unwrap().iter().find(|client| client["name"] == "store").unwrap()["role"].clone()
    };
    assert_eq!(role(), "write");
    network.succeed(&format!("client revoke store {AS_OPERATOR}"));
    assert_eq!(role(), "revoked");
}
