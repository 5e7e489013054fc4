//! Tests `pbft account`, and the paths by which one account might reach another's data.

use super::{AS_BETA, AS_OPERATOR, new_client, signing_key, with_accounts};
use crate::background::Background;
use crate::harness::{Network, eventually};
use serde_json::json;
use std::fs;

#[test]
fn r28_an_account_reaches_nothing_of_another_although_a_replica_lies() {
    let network = with_accounts(Some("wrong-replier"));
    let lease = network.succeed("lease grant 600")["lease"].as_str().unwrap().to_owned();
    network.succeed(&format!("put alpha/key secret --lease {lease}"));
    let timestamp = network.succeed("put alpha/other 1")["timestamp"].clone();
    let of_lease = ["lease revoke", "lease timetolive", "put beta/key 1 --lease"].map(|line| format!("{line} {lease}"));
    let of_keys = [
        "get alpha/key",
        "get a --prefix",
        "put alpha/key 1",
        "del a --from-key",
        "watch alpha/key",
        "history alpha/key",
        "compact 2",
    ];
    for line in of_keys.map(str::to_owned).into_iter().chain(of_lease) {
        network.refuse(&format!("{line} {AS_BETA}"), "PermissionDenied");
    }
    let status = format!("request status {} {timestamp}", signing_key(&network, "net/client-0"));
    assert_eq!(network.succeed(&status)["state"], "executed");
    assert_eq!(network.line(&format!("{status} {AS_BETA} -o json")).json()["state"], "unknown_client");

    network.succeed(&format!("account quota beta 200 --leases 0 {AS_OPERATOR}"));
    network.succeed(&format!("put beta/1 1 {AS_BETA}"));
    network.refuse(&format!("put beta/2 1 {AS_BETA}"), "TooLarge");
    network.refuse(&format!("lease grant 60 {AS_BETA}"), "TooLarge");
    let usage = json!({ "used_bytes": 141, "quota_bytes": 200, "leases": 0, "max_leases": 0 });
    assert_eq!(network.succeed(&format!("account show {AS_BETA}"))["account"]["usage"], usage);

    // A grant reveals the earlier events, and a revocation ends the watch.
    network.succeed(&format!("account grant beta --read =alpha/key {AS_OPERATOR}"));
    let mut watch = Background::start(&network, &format!("watch alpha/key --rev 1 -o json {AS_BETA}"));
    assert_eq!(watch.documents(1)[0]["events"][0]["value"], "secret");
    network.succeed(&format!("account revoke beta --read alpha/ {AS_OPERATOR}"));
    network.succeed("put alpha/key newer");
    assert_eq!((watch.exit_code(), watch.0.log().contains("newer")), (4, false));
}

#[test]
fn r28_one_of_two_operators_changes_neither_the_policy_nor_the_clients() {
    let network = Network::start(None);
    let [_, victim, _] = ["second", "victim", "thief"].map(|name| new_client(&network, name));
    network.succeed(&format!("operator add second.toml --threshold 2 {AS_OPERATOR}"));
    // Before there is a policy, one operator registers the victim's signing key with its own transport key.
    let stolen = json!({ "signing_key": victim, "transport_key": network.succeed("key show --home thief")["transport_key"] });
    fs::write(network.folder().join("stolen.json"), stolen.to_string()).unwrap();
    network.succeed(&format!("client add stolen.json --role read {AS_OPERATOR}"));

    assert_eq!(network.succeed(&format!("account create alpha --key victim.toml --read-write a {AS_OPERATOR}"))["applied"], false);
    assert_eq!(network.succeed("account revoke default --all")["proposal"], "policy-1.toml");
    let signed = network.succeed(&format!("proposal sign policy-1.toml {AS_OPERATOR}"));
    assert_eq!(signed["effects"][6], r#"- Let "alpha" write the keys that begin with "a"."#);
    assert_eq!(network.line("account grant alpha --compact").code, 6, "nothing is added to a signed proposal");
    network.refuse("proposal submit policy-1.toml", "TooFewSignatures");
    network.succeed("proposal sign policy-1.toml --home second");
    assert_eq!(network.succeed("proposal submit policy-1.toml")["revision"], 1);
    network.refuse("proposal submit policy-1.toml", "StaleProposal");

    network.redirect(&format!("key rotate-transport {AS_OPERATOR}"), "own.toml");
    for line in ["add thief.toml", "rotate stolen.json", "rotate own.toml", &format!("revoke {victim}")] {
        network.refuse(&format!("client {line} {AS_OPERATOR}"), "PermissionDenied");
    }
    network.succeed("put a 1 --home victim");
    network.refuse("get a", "PermissionDenied");

    network.succeed(&format!("account revoke alpha --key {victim}"));
    [AS_OPERATOR, "--home second"].iter().for_each(|home| _ = network.succeed(&format!("proposal sign policy-2.toml {home}")));
    network.succeed(&format!("proposal submit policy-2.toml {AS_OPERATOR}"));
    let listed = network.succeed(&format!("client list {AS_OPERATOR}"));
    assert_eq!(listed["clients"].as_array().unwrap().iter().find(|row| row["client"] == victim).unwrap()["role"], "revoked");
}

#[test]
#[ignore = "a long scenario"]
fn r28_a_successor_from_a_backup_keeps_the_policy_and_the_authors() {
    let mut network = with_accounts(None);
    network.succeed(&format!("put shared/key 1 {AS_BETA}"));
    let (policy, history) = (network.succeed("account list"), network.succeed("history shared/key"));
    network.succeed("status --wait-stable");
    network.succeed("snapshot save net/replica-0 backup");
    network.kill_all();
    network.succeed(&format!("recover backup {} --output successor {AS_OPERATOR}", network.successor_replicas()));
    network.start_successor();
    assert_eq!(network.succeed("account list"), policy);
    assert_eq!(network.succeed("history shared/key")["versions"], history["versions"]);
    network.refuse("put beta/key 1", "PermissionDenied");
}

#[test]
fn r28_a_ceremony_with_accounts_gives_no_rights_before_the_first_policy() {
    let mut network = Network::start(None);
    network.kill_all();
    network.successor_replicas();
    (0..4).for_each(|id| _ = network.succeed(&format!("genesis add draft.toml replica new-{id}.toml")));
    for role in ["client", "operator"] {
        assert_eq!(network.line("genesis finalise draft.toml genesis.toml --accounts").code, 3, "there is no operator yet");
        network.redirect(&format!("keygen --output {role}"), &format!("{role}.toml"));
        network.succeed(&format!("genesis add draft.toml {role} {role}.toml"));
    }
    network.succeed("genesis finalise draft.toml genesis.toml --accounts");
    let folder = network.folder().to_owned();
    let furnish = |home: &str, like: &str| {
        fs::copy(folder.join("genesis.toml"), folder.join(home).join("genesis.toml")).unwrap();
        fs::copy(folder.join(format!("net/{like}/config.toml")), folder.join(home).join("config.toml")).unwrap();
    };
    ["client", "operator"].into_iter().for_each(|home| furnish(home, "client-0"));
    network.succeed("account create alpha --key client.toml --read-write a --offline --home . --proposal first.toml");
    network.succeed("proposal sign first.toml --home operator");
    for id in 0..4 {
        furnish(&format!("new-{id}"), &format!("replica-{id}"));
        network.start_home(&format!("new-{id}"));
    }
    network.refuse("put a 1 --home client", "PermissionDenied");
    network.succeed("proposal submit first.toml --home client");
    network.succeed("put a 1 --home client");

    let is_noted = || network.line("doctor --home operator").text().contains("note UnrestrictedClient");
    assert!(!is_noted());
    network.succeed("account grant default --write .. --home operator");
    eventually("the note", || is_noted().then_some(()));
}
