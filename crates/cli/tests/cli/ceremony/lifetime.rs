//! Clusters that are founded, joined and recovered with the ceremony's commands alone.

use super::approvals::{approve, post};
use super::{CARDS, Founders, NAMES, adopt, signing_key};
use crate::harness::{Network, Shell, assert_contains, eventually};
use pbft_localnet::free_ports;
use serde_json::{Value, json};

fn organisations(shell: &Shell, home: &str) -> Value {
    let status = shell.succeed(&format!("status --wait-stable --home {home}"));
    status["replicas"].as_array().unwrap().iter().map(|replica| replica["organisation"].clone()).collect()
}

#[test]
#[ignore = "a long scenario"]
fn a_newcomer_replaces_a_liar_and_both_are_shown_by_name() {
    let (founders, shell) = Founders::new("replica,operator,client");
    shell.succeed(&format!("ceremony combine {CARDS} --test-network --open"));
    let mut network = founders.start(&shell);
    let shell = shell.with("PBFT_HOME", "beta/client");
    assert_eq!(organisations(&shell, "beta/client"), json!(NAMES));
    network.restart_as(3, "double-vote");
    let proof = eventually("evidence", || {
        shell.succeed("put key value");
        shell.succeed("evidence list").get(0).cloned()
    });
    assert_eq!(proof["organisation"], "delta");
    assert_contains(shell.line(&format!("evidence verify {}", proof["file"].as_str().unwrap())).text(), "belongs to delta");
    network.kill(3);
    assert_contains(shell.line("doctor").text(), "replica 3 (delta)");

    shell.succeed(&format!("ceremony card epsilon --roles replica --address {}", free_ports(1).unwrap()[0]));
    shell.script("cp cluster.toml founding.toml");
    shell.succeed("ceremony combine epsilon/epsilon.card --join beta/client");
    ["beta", "epsilon"].iter().for_each(|name| drop(shell.succeed(&adopt(&shell, "cluster.toml", name))));
    shell.succeed("member replace 3 --with epsilon/epsilon.card");
    NAMES[..3].iter().for_each(|name| drop(shell.succeed(&format!("proposal sign proposal-1.toml --home {name}/operator"))));
    let shown = shell.line("proposal show proposal-1.toml");
    for (name, role) in [("delta", "replica"), ("epsilon", "replica"), ("gamma", "operator")] {
        assert_contains(shown.text(), &format!("{} ({name})", signing_key(&shell, &format!("{name}/{role}"))));
    }
    shell.succeed("proposal submit proposal-1.toml");
    network.start_home("epsilon/replica");
    eventually("the newcomer to vote", || {
        (shell.line("status --wait-stable --timeout 1s --home epsilon/replica").code == 0).then_some(())
    });
    assert_eq!(organisations(&shell, "beta/client"), json!(["alpha", "beta", "gamma", "epsilon"]));
    assert_eq!(shell.succeed("evidence list")[0]["organisation"], "delta");
    assert_contains(shell.fail(&adopt(&shell, "founding.toml", "beta"), 3, "NoCard"), "drops or renames a replica of epsilon");

    // Only a change can move a replica whose address a change has announced.
    let config = shell.read("epsilon/replica/config.toml");
    shell.succeed("ceremony card epsilon --roles replica --address 127.0.0.1:1");
    assert_contains(shell.line("ceremony combine epsilon/epsilon.card --join beta/client").text(), "ALREADY RUNNING");
    shell.succeed(&adopt(&shell, "cluster.toml", "epsilon"));
    assert_eq!(shell.read("epsilon/replica/config.toml"), config);
}

#[test]
#[ignore = "a long scenario"]
fn r22_after_the_loss_of_every_disk_a_successor_is_adopted_once_the_operators_have_signed() {
    let (founders, shell) = Founders::new("replica,operator,client");
    shell.succeed(&format!("ceremony combine {CARDS} --open"));
    let mut network = founders.start(&shell);
    shell.succeed("put key kept --home delta/client");
    eventually("a current backup", || (shell.line("backup run vault --unencrypted --home alpha/replica").code == 0).then_some(()));
    shell.fail("ceremony card alpha --address 127.0.0.1:1 --new-replica", 6, "Locked");
    network.kill_all();
    shell.script("rm -r */replica/data alpha/replica; cp beta/beta.card old.card");

    for (name, address) in NAMES.iter().zip(free_ports(4).unwrap()) {
        let made = shell.succeed(&format!("ceremony card {name} --address {address} --new-replica"));
        assert_eq!(made["created"], json!([format!("{name}/replica")]));
    }
    let recover = format!("recover vault --home alpha/operator --output next --replica {}", CARDS.replace(' ', " --replica "));
    let with_old_card = recover.replace("beta/beta.card", "old.card");
    assert_contains(shell.fail(&with_old_card, 4, "KeyInUse"), "the card of beta lists a key of the lost cluster");
    shell.succeed(&recover);
    let shown = shell.succeed("ceremony show next/cluster.toml");
    assert_eq!((shown["members"].as_array().unwrap().len(), &shown["warnings"]), (12, &json!([])));
    assert_contains(shell.line("proposal show next/proposal.toml --home beta/operator").text(), shown["words"].as_str().unwrap());
    for name in ["beta", "gamma"] {
        shell.fail(&adopt(&shell, "next/cluster.toml", "delta"), 4, "TooFewSignatures");
        shell.succeed(&format!("proposal sign next/proposal.toml --home {name}/operator"));
    }
    assert_contains(shell.line("proposal show next/proposal.toml --home beta/operator").text(), "can run pbft ceremony adopt");
    assert_eq!(shell.script("ls delta/replica"), "data\nkeys");
    shell.write("next/forged.toml", shell.read("next/cluster.toml").replace("max_clients = 10000", "max_clients = 99"));
    assert_contains(shell.fail(&adopt(&shell, "next/forged.toml", "delta"), 3, "Configuration"), "names another successor");
    for name in NAMES {
        shell.succeed(&adopt(&shell, "next/cluster.toml", name));
        network.start_home(&format!("{name}/replica"));
    }
    assert_eq!(shell.line("get key --home delta/client").text().trim(), "kept");
    assert_eq!(organisations(&shell, "delta/operator"), json!(NAMES));
}

#[test]
fn a_cluster_that_was_founded_without_cards_gains_names_and_a_client() {
    let network = Network::start(None);
    let shell = network.shell();
    let (address, config) =
        (shell.succeed("member list")["replicas"][1]["address"].clone(), shell.read("net/replica-1/config.toml"));
    shell.script("mkdir beta; ln -s ../net/replica-1 beta/replica");
    shell.succeed(&format!("ceremony card beta --roles replica,client --address {}", address.as_str().unwrap()));
    eventually("the addresses", || (shell.line("ceremony combine beta/beta.card --join net/client-0").code == 0).then_some(()));
    shell.succeed(&adopt(&shell, "cluster.toml", "beta"));
    shell.succeed("client add beta/beta.card --home net/operator");
    shell.succeed("status --wait-stable");
    assert_eq!(organisations(&shell, "beta/client"), json!([null, "beta", null, null]));
    assert_eq!(shell.read("net/replica-1/config.toml"), config);
}

#[test]
#[ignore = "a long scenario"]
fn the_list_of_clients_names_the_organisation_of_each_key_on_a_card() {
    let (founders, shell) = Founders::new("replica,operator,client");
    shell.succeed(&format!("ceremony combine {CARDS} --open"));
    let _network = founders.start(&shell);
    let shell = shell.with("PBFT_HOME", "beta/operator");
    shell.write("other.toml", shell.line("keygen --output other").text());
    let id = post(&shell, "client add other.toml --post");
    assert_eq!(["alpha", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);

    let (listed, table) = (shell.succeed("client list"), shell.line("client list"));
    let row = |key: &str| listed["clients"].as_array().unwrap().iter().find(|row| row["client"] == key).unwrap();
    for (name, role) in [("alpha", "client"), ("gamma", "operator")] {
        let key = signing_key(&shell, &format!("{name}/{role}"));
        assert_eq!(row(&key)["organisation"], name);
        assert_contains(table.text(), &format!("{key} ({name})"));
    }
    assert_eq!(row(&signing_key(&shell, "other")).get("organisation"), None);
    assert_contains(shell.fail("client revoke alpha", 4, "UnknownClient"), "alpha, which is an organisation");
    shell.succeed(&format!("client name {} alpha", signing_key(&shell, "gamma/client")));
    assert_contains(shell.fail("client revoke alpha", 4, "UnknownClient"), "alpha, which is an organisation");
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_cluster_file_whose_changes_contradict_the_homes_is_refused() {
    let mut network = Network::start(None);
    let shell = network.shell();
    shell.succeed("ceremony card beta --roles client");
    network.kill_all();
    shell.script("cp -a net original");
    // Rolling back every replica makes the cluster certify two different first changes.
    for clients in [50, 60] {
        network.restart_all();
        shell.succeed(&format!("change parameters max_clients={clients} --home net/operator --timeout 60s"));
        eventually("the addresses", || (shell.line("ceremony combine beta/beta.card --join net/operator").code == 0).then_some(()));
        network.kill_all();
        shell.script(&format!("mv cluster.toml {clients}.toml; rm -r net; cp -a original net"));
    }
    shell.succeed(&adopt(&shell, "50.toml", "beta"));
    let adopted = shell.read("beta/client/cluster.toml");
    assert_contains(shell.fail(&adopt(&shell, "60.toml", "beta"), 3, "Configuration"), "the cluster file contradicts");
    assert_eq!(shell.read("beta/client/cluster.toml"), adopted);
}
