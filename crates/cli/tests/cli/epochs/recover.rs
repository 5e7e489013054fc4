//! Tests `pbft recover`.

use super::{AS_OPERATOR, assert_value, rotate, wait_for_epoch};
use crate::harness::{Network, is_installed};
use pbft_message::Genesis;
use serde_json::json;
use std::fs;

#[test]
#[ignore = "a long scenario"]
fn r22_a_successor_continues_from_the_surviving_journals_and_a_backup() {
    let mut network = Network::start(None);
    network.succeed("put a 1");
    network.succeed("status --wait-stable");
    network.succeed("snapshot save net/replica-3 old.snapshot");
    rotate(&network, 1);
    wait_for_epoch(&network, 1, 4);
    network.succeed("put b 2");
    network.succeed("status --wait-stable");
    network.kill_all();

    (0..4).for_each(|id| network.redirect(&format!("keygen --replica --output new-{id}"), &format!("new-{id}.toml")));
    let replicas = "--replica new-0.toml --replica new-1.toml --replica new-2.toml --replica new-3.toml --revision-margin 1000";
    let stale = network.succeed(&format!("recover old.snapshot {replicas} --output stale {AS_OPERATOR}"));
    assert_eq!((&stale["complete"], &stale["revisions"]), (&json!(false), &json!([2, 1002])));

    fs::remove_dir_all(network.home(2).join("data")).unwrap();
    let sources = "old.snapshot net/replica-0 net/replica-1 net/replica-2";
    let recovered = network.succeed(&format!("recover {sources} {replicas} --output successor"));
    assert_eq!((&recovered["revisions"], &recovered["genesis"]), (&json!([3, 1003]), &json!(null)));
    let client = network.succeed("key show")["signing_key"].clone();
    assert!(network.line("proposal show successor/proposal.toml").text().contains(client.as_str().unwrap()));
    network.refuse("proposal submit successor/proposal.toml", "TooFewSignatures");
    network.succeed(&format!("proposal sign successor/proposal.toml {AS_OPERATOR}"));
    for _ in 0..2 {
        assert_eq!(network.succeed("proposal submit successor/proposal.toml")["cluster_id"], recovered["cluster_id"]);
    }

    let folder = network.folder().to_owned();
    let copy = |from: &str, home: &str, file: &str| fs::copy(folder.join(from).join(file), folder.join(home).join(file)).unwrap();
    for id in 0..4 {
        let home = format!("new-{id}");
        copy("successor", &home, "genesis.toml");
        copy("successor", &home, "initial-state");
        copy(&format!("net/replica-{id}"), &home, "config.toml");
        network.start_home(&home);
    }
    copy("successor", "net/client-0", "genesis.toml");
    fs::remove_file(network.client().join("hand-offs")).unwrap();
    assert_value(&network, "a", "1");
    assert_eq!(network.succeed("cas b 3 --expect-revision 3")["revision"], 1004);
}

#[test]
fn r22_a_successor_keeps_all_clients_although_their_limit_was_lowered() {
    let mut network = Network::start(None);
    network.succeed(&format!("change parameters max_clients=1 {AS_OPERATOR}"));
    wait_for_epoch(&network, 1, 4);
    network.kill_all();

    (0..4).for_each(|id| network.redirect(&format!("keygen --replica --output new-{id}"), &format!("new-{id}.toml")));
    let replicas = "--replica new-0.toml --replica new-1.toml --replica new-2.toml --replica new-3.toml";
    network.succeed(&format!("recover net/replica-0 net/replica-1 {replicas} --output successor {AS_OPERATOR}"));
    let [lost, successor] = ["net", "successor"].map(|folder| {
        toml::from_str::<Genesis>(&fs::read_to_string(network.folder().join(folder).join("genesis.toml")).unwrap()).unwrap()
    });
    assert_eq!(successor.clients.len(), lost.clients.len());
    assert_eq!(successor.parameters.max_clients, lost.clients.len() + lost.operators.len());
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_successor_needs_as_many_signatures_as_the_lost_cluster() {
    let mut network = Network::start(None);
    network.redirect("keygen --output second --join net/operator", "second.toml");
    network.succeed(&format!("operator add second.toml --threshold 1 {AS_OPERATOR}"));
    wait_for_epoch(&network, 1, 4);
    network.redirect("keygen --output third --join net/operator", "third.toml");
    network.succeed(&format!("operator add third.toml --threshold 3 {AS_OPERATOR}"));
    wait_for_epoch(&network, 2, 4);
    network.kill_all();
    let sign = |network: &Network, file: &str| {
        for home in ["second", "third"] {
            network.succeed(&format!("proposal sign {file} --home {home}"));
        }
    };
    let replicas = network.successor_replicas();
    network.succeed(&format!("recover net/replica-0 net/replica-1 {replicas} --output successor {AS_OPERATOR}"));
    sign(&network, "successor/proposal.toml");
    network.succeed("proposal submit successor/proposal.toml");
    network.start_successor();
    assert_eq!(network.succeed("member list")["signatures_required"], 3);

    // The setting is not carried into a change of the other parameters, and the independent verifier reads it.
    let shell = network.shell();
    shell.script("for home in net/operator second third; do cp successor/genesis.toml $home; rm -f $home/hand-offs; done");
    network.succeed(&format!("change parameters max_clients=500 --proposal change.toml {AS_OPERATOR}"));
    sign(&network, "change.toml");
    network.refuse("proposal submit change.toml", "TooFewSignatures");
    network.succeed(&format!("proposal sign change.toml {AS_OPERATOR}"));
    network.succeed("proposal submit change.toml");
    assert_eq!(network.succeed("member list")["signatures_required"], 3);
    network.succeed("put key value --receipt receipt");
    if is_installed("python3") {
        let verifier = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/verify_receipt.py");
        shell.script(&format!("python3 '{verifier}' receipt --genesis successor/genesis.toml"));
    }
}
