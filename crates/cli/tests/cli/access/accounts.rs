//! Tests `pbft account`, and the paths by which one account might reach another's data.

use super::{AS_BETA, AS_OPERATOR, new_client, signing_key, with_accounts};
use crate::background::Background;
use crate::harness::{Network, Shell, assert_contains, eventually};
use serde_json::json;
use std::fs;

#[test]
#[ignore = "a long scenario"]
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
#[ignore = "a long scenario"]
fn r28_one_of_two_operators_changes_neither_the_policy_nor_the_clients() {
    let network = Network::start(None);
    let [_, victim, _] = ["second", "victim", "thief"].map(|name| new_client(&network, name));
    // While it is alone, one operator registers the victim's signing key with its own transport key.
    let stolen = json!({ "signing_key": victim, "transport_key": network.succeed("key show --home thief")["transport_key"] });
    fs::write(network.folder().join("stolen.json"), stolen.to_string()).unwrap();
    network.succeed(&format!("client add stolen.json {AS_OPERATOR}"));
    network.succeed(&format!("operator add second.toml --threshold 2 {AS_OPERATOR}"));

    assert_eq!(network.succeed(&format!("account create alpha --key victim.toml --read-write a/ {AS_OPERATOR}"))["applied"], false);
    assert_eq!(network.succeed("account revoke default --all")["proposal"], "policy-1.toml");
    let signed = network.succeed(&format!("proposal sign policy-1.toml {AS_OPERATOR}"));
    assert_eq!(signed["effects"][6], r#"- Let "alpha" write the keys that begin with "a/"."#);
    assert_eq!(network.line("account grant alpha --compact").code, 6, "nothing is added to a signed proposal");
    network.refuse("proposal submit policy-1.toml", "TooFewSignatures");
    network.succeed("proposal sign policy-1.toml --home second");
    assert_eq!(network.succeed("proposal submit policy-1.toml")["revision"], 1);
    network.refuse("proposal submit policy-1.toml", "StaleProposal");

    network.redirect(&format!("key rotate-transport {AS_OPERATOR}"), "own.toml");
    for line in ["add thief.toml", "rotate stolen.json", "rotate own.toml", &format!("revoke {victim}")] {
        network.refuse(&format!("client {line} {AS_OPERATOR}"), "PermissionDenied");
    }
    network.succeed("put a/1 1 --home victim");
    network.refuse("get a/1", "PermissionDenied");

    network.succeed(&format!("account revoke alpha --key {victim}"));
    [AS_OPERATOR, "--home second"].iter().for_each(|home| _ = network.succeed(&format!("proposal sign policy-2.toml {home}")));
    network.succeed(&format!("proposal submit policy-2.toml {AS_OPERATOR}"));
    let listed = network.succeed(&format!("client list {AS_OPERATOR}"));
    assert_eq!(listed["clients"].as_array().unwrap().iter().find(|row| row["client"] == victim).unwrap()["role"], "revoked");
}

#[test]
#[ignore = "a long scenario"]
fn r28_a_successor_from_a_backup_keeps_the_policy_and_the_audit_trail() {
    let mut network = with_accounts(None);
    network.succeed(&format!("account guard shared/ --append --threshold 2 --of alpha,beta {AS_OPERATOR}"));
    network.succeed(&format!("put shared/key 1 {AS_BETA}"));
    let (policy, history) = (network.succeed("account list"), network.succeed("history shared/key"));
    let version = network.line("history shared/key").text().lines().find(|line| line.contains(", at 20")).unwrap().to_owned();
    network.succeed("status --wait-stable");
    network.succeed("snapshot save net/replica-0 backup");
    network.kill_all();
    network.succeed(&format!("recover backup {} --output successor {AS_OPERATOR}", network.successor_replicas()));
    network.start_successor();
    assert_eq!(network.succeed("account list"), policy);
    assert_eq!(network.succeed("history shared/key --receipt proof")["versions"], history["versions"]);
    assert_contains(network.line("receipt verify proof --genesis successor/genesis.toml").text(), &version);
    network.refuse("put shared/key 2", "PermissionDenied");
    network.succeed("put shared/next 2");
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
    network.succeed("account create alpha --key client.toml --read-write =a --offline --home . --proposal first.toml");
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
    network.succeed("account revoke default --write a/ --home operator");
    eventually("the next note", || network.line("doctor --home operator").text().find("outside some ranges"));
}

#[test]
#[ignore = "a long scenario"]
fn r28_the_operators_together_readmit_a_client_that_one_has_revoked_and_no_request_runs_twice() {
    let network = Network::start(None);
    new_client(&network, "second");
    network.succeed(&format!("operator add second.toml --threshold 2 {AS_OPERATOR}"));
    let timestamp = network.succeed("put a first")["timestamp"].clone();
    // The second client has never sent a request.
    for home in ["net/client-0", "net/client-1"] {
        network.succeed(&format!("client revoke {} {AS_OPERATOR}", signing_key(&network, home)));
        network.redirect(&format!("key show --home {home}"), "victim.toml");
        network.succeed(&format!("account grant default --key victim.toml {AS_OPERATOR}"));
    }
    network.refuse(&format!("client add victim.toml {AS_OPERATOR}"), "PermissionDenied");
    let submit = |file: &str| {
        [AS_OPERATOR, "--home second"].iter().for_each(|home| _ = network.succeed(&format!("proposal sign {file} {home}")));
        network.line(&format!("proposal submit {file} {AS_OPERATOR}")).code
    };
    assert_eq!(submit("policy-1.toml"), 0);
    network.succeed(&format!("put a second {AS_BETA}"));
    assert_eq!(network.line(&format!("put a first --timestamp {timestamp}")).code, 4);
    assert_eq!(network.line("get a").text().trim(), "second");

    // The signers get the warnings that need the present policy from the file.
    let drafted = network.succeed(&format!("account revoke default --write x/ --key {}", signing_key(&network, "net/client-1")));
    let shown = network.succeed("proposal show policy-2.toml");
    assert_contains(shown["warnings"][0].to_string(), "without the current policy, it is unknown whose keys this affects");
    assert_eq!((json!([shown["warnings"][1]]), &shown["unverified_warnings"]), (drafted["warnings"].clone(), &json!(1)));
    assert_eq!(submit("policy-2.toml"), 0);
    network.succeed("account grant default --key victim.toml");
    assert_eq!(submit("policy-3.toml"), 4, "a revocation by all is final");
}

#[test]
#[ignore = "a long scenario"]
fn r28_doctor_and_a_metric_report_the_accounts_whose_clients_are_refused() {
    let network = with_accounts(Some("wrong-replier"));
    network.succeed("put alpha/1 1");
    network.succeed(&format!("account quota alpha 143 {AS_OPERATOR}"));
    network.succeed(&format!("account revoke beta --all {AS_OPERATOR}"));
    for (home, expected) in [(AS_BETA, [true, true]), (AS_OPERATOR, [true, false])] {
        eventually("the findings", || {
            let said = network.line(&format!("doctor {home}"));
            (["AccountFull: the account alpha", "NoRights"].map(|words| said.text().contains(words)) == expected).then_some(())
        });
    }
    eventually("the metric", || network.metrics(1).find("pbft_fullest_account_percent 100\n"));
}

#[test]
fn r28_a_signer_works_out_the_warnings_although_the_drafter_has_removed_them() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path()).with("PBFT_HOME", "net/operator");
    shell.succeed("testnet --replicas 4 --output net");
    crate::harness::set_store_version(&folder.path().join("net"), 3);
    let accounts = ["create a --read ..", "create b --read .. --compact"];
    for edit in accounts.into_iter().chain(["guard j/ --threshold 1 --of a", "revoke a --all", "revoke default --read-write .."]) {
        shell.succeed(&format!("account {edit} --offline"));
    }
    shell.script("sed -i '/^#/d' policy-1.toml");
    let said = shell.line("proposal sign policy-1.toml").stderr;
    for words in
        ["default may compact", "read the keys of all other", "erase the record", "still read and approve", "keeps its locks"]
    {
        assert_contains(&said, words);
    }
}
