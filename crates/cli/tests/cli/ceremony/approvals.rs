//! Organisations that change their cluster without exchanging files, and that have accounts from the start.

use super::{CARDS, Founders, NAMES, adopt, signing_key};
use crate::harness::{Network, Outcome, Shell, assert_contains, eventually};
use serde_json::{Value, json};

pub(super) fn start() -> (Network, Shell) {
    start_with("")
}

pub(super) fn start_with(options: &str) -> (Network, Shell) {
    let (founders, shell) = Founders::new("replica,operator,client");
    shell.succeed(&format!("ceremony combine {CARDS} --profile lan{options}"));
    (founders.start(&shell), shell.with("PBFT_HOME", "alpha/operator"))
}

pub(super) fn post(shell: &Shell, line: &str) -> String {
    let posted = shell.succeed(line);
    assert_eq!(posted["applied"], false);
    posted["digest"].as_str().unwrap().to_owned()
}

/// Returns whether the change is then applied.
pub(super) fn approve(shell: &Shell, id: &str, name: &str) -> bool {
    shell.succeed(&format!("proposal approve {id} --home {name}/operator"))["applied"] == true
}

fn approve_together(shell: &Shell, id: &str, names: [&str; 2]) -> [Outcome; 2] {
    let lines = names.map(|name| format!("proposal approve {id} --home {name}/operator -o json"));
    let outcomes = std::thread::scope(|scope| {
        let threads = lines.map(|line| scope.spawn(move || shell.line(&line)));
        threads.map(|thread| thread.join().unwrap())
    });
    assert!(outcomes.iter().any(|outcome| outcome.json()["applied"] == true), "{outcomes:?}");
    outcomes
}

pub(super) fn pending(shell: &Shell) -> Vec<Value> {
    shell.succeed("proposal list --home delta/client")["proposals"].as_array().unwrap().clone()
}

#[test]
#[ignore = "a long scenario"]
fn r36_a_posted_policy_survives_a_restart_and_the_last_approval_applies_it() {
    let (mut network, shell) = start();
    shell.fail("account grant beta --compact --post --home beta/client", 4, "NotAnOperator");
    let id = post(&shell, "account grant beta --read alpha/ --compact --post");
    let mistake = post(&shell, "change quota 1KiB --post");
    shell.fail(&format!("proposal withdraw {mistake} --home beta/operator"), 4, "NotWithdrawn");
    shell.succeed(&format!("proposal withdraw {mistake}"));
    let wait_for_count = |network: &Network, count| {
        let line = format!("pbft_pending_proposals {count}\n");
        eventually("the metric", || (0..4).all(|replica| network.metrics(replica).contains(&line)).then_some(()));
    };
    wait_for_count(&network, 1);
    network.kill_all();
    shell.write("delta/replica/data/postings", "damaged");
    network.restart_all();

    let [listed] = &pending(&shell)[..] else { panic!("not one proposal") };
    assert_eq!((&listed["digest"], &listed["signed_by"]), (&json!(id), &json!([signing_key(&shell, "alpha/operator")])));
    assert_eq!(listed["effects"][0], r#"Let "beta" read the keys that begin with "alpha/"."#);
    assert_contains(listed["warnings"].to_string(), "can then erase the record");
    for home in ["beta/client", "beta/replica"] {
        eventually("doctor's note", || shell.line(&format!("doctor --home {home}")).text().contains(&id).then_some(()));
    }
    shell.fail(&format!("proposal approve {mistake}"), 4, "UnknownProposal");
    shell.fail(&format!("proposal approve {}", &id[..16]), 3, "Configuration");
    assert_eq!(["alpha", "beta"].map(|name| approve(&shell, &id, name)), [false, false]);
    shell.succeed("put alpha/key value --home alpha/client");
    shell.fail("get alpha/key --home beta/client", 4, "PermissionDenied");
    assert!(approve(&shell, &id, "gamma"));
    assert_eq!(shell.succeed(&format!("proposal approve {id} --home delta/operator"))["already_done"], true);
    shell.succeed("get alpha/key --home beta/client");
    wait_for_count(&network, 0);

    let id = post(&shell, "account quota beta 1MiB --post");
    shell.succeed(&format!("proposal export {id} offline.toml"));
    assert_contains(shell.read("offline.toml"), "# edit: Set the quota of \"beta\" to 1 MiB.\n");
    shell.write("misleading.toml", shell.read("offline.toml").replace("to 1 MiB", "to 1 GiB"));
    for command in ["sign", "approve"] {
        assert_contains(shell.fail(&format!("proposal {command} misleading.toml"), 3, "Configuration"), "do not match");
    }
    shell.succeed("proposal sign offline.toml --home delta/operator");
    assert!(!approve(&shell, "offline.toml", "alpha"));
    assert!(approve(&shell, &id, "beta"));
    assert!(pending(&shell).is_empty());

    let removal = shell.succeed("operator remove delta --post");
    assert_eq!(removal["effects"][0], format!("Remove operator {} (delta).", signing_key(&shell, "delta/operator")));
    let warning = "all 3 remaining operators must then sign: if one loses its key, no change can be made";
    assert_eq!(removal["warnings"], json!([warning]));
    assert_eq!(shell.succeed("operator remove delta --threshold 2 --post")["warnings"], json!([]));
    shell.fail("operator remove omega --post", 2, "Usage");
}

#[test]
#[ignore = "a long scenario"]
fn r36_an_operator_is_warned_that_a_change_can_make_another_proposal_stale() {
    let (_network, shell) = start();
    let is_warned = |line: &str| {
        let outcome = shell.line(line);
        assert_eq!(outcome.code, 0, "{outcome:?}");
        outcome.stderr.contains("warning: another proposal is pending")
    };
    assert!(!is_warned("change quota 4GiB --post"));
    let [quota] = &pending(&shell)[..] else { panic!("not one proposal") };
    let id = quota["digest"].as_str().unwrap();
    assert!(!is_warned(&format!("proposal approve {id} --home beta/operator")));
    assert!(is_warned("account grant beta --read alpha/ --post"));
    assert!(is_warned(&format!("proposal approve {id} --home gamma/operator")));
    assert!(pending(&shell).is_empty());
}

#[test]
#[ignore = "a long scenario"]
fn r36_a_lost_disk_takes_one_command_from_each_operator_and_the_name_follows() {
    let (mut network, shell) = start();
    shell.succeed("put gamma/key kept --home gamma/client");
    let restore = "member restore --home gamma/operator";
    eventually("all to vote", || (shell.line("doctor").code == 0).then_some(()));
    shell.fail(restore, 4, "StillVoting");
    shell.fail(&format!("{restore} --force"), 6, "Locked");
    shell.script("cp beta/client/genesis.toml beta");
    for other in ["gamma/client", "beta/replica", "beta"] {
        shell.fail(&format!("{restore} --force --output {other}"), 6, "Exists");
    }
    let takeover = post(&shell, "member restore gamma --force --output stolen --address 127.0.0.1:1");
    assert_eq!(post(&shell, "member restore gamma --force --output stolen"), takeover);
    shell.fail("member restore beta --force --output stolen", 6, "Exists");
    let warning = "gamma runs this replica, and has not vouched for the new keys: find out who holds them";
    for command in ["show", "approve"] {
        assert_eq!(shell.succeed(&format!("proposal {command} {takeover}"))["warnings"], json!([warning]));
    }
    assert_eq!(shell.succeed(&format!("proposal approve {takeover} --home gamma/operator"))["warnings"], json!([]));

    let config = shell.read("gamma/replica/config.toml");
    network.kill(2);
    // A link stands in for a mount, which needs privileges. Both must stay in place.
    shell.script("mv gamma/replica/data disk; rm -r gamma/replica/*; mkdir disk/lost+found gamma/replica/lost+found");
    shell.script("ln -s ../../disk gamma/replica/data");
    let id = post(&shell, restore);
    shell.script("test -L gamma/replica/data; test -d disk/lost+found; test -f disk/replica.old-1/end-of-journal");
    assert_eq!(post(&shell, restore), id);
    assert_contains(shell.line(&format!("proposal show {id}")).text(), "gamma runs this replica, and its operator vouches");
    for outcome in approve_together(&shell, &id, ["alpha", "beta"]) {
        assert_eq!((outcome.code, &outcome.json()["warnings"]), (0, &json!([])), "{outcome:?}");
    }
    assert!(approve(&shell, &id, "delta"));
    assert_eq!(shell.succeed("member list")["epoch"], 1);
    assert_eq!(shell.succeed(restore)["already_done"], true);
    assert_eq!(shell.read("gamma/replica/config.toml"), config);
    let process = network.start_home("gamma/replica");
    eventually("the replica to vote", || (shell.line("doctor --home beta/client").code == 0).then_some(()));

    let replicas = shell.succeed("member list --home alpha/client")["replicas"].clone();
    assert_eq!(json!([0, 1, 2, 3].map(|id| &replicas[id]["organisation"])), json!(NAMES));
    assert_eq!(replicas[2]["signing_key"], signing_key(&shell, "gamma/replica"));
    assert!(pending(&shell).is_empty());

    shell.succeed("ceremony card zeta --roles replica --address 127.0.0.1:1 --output gamma");
    shell.succeed("ceremony combine gamma/zeta.card --join beta/client");
    assert_contains(
        shell.succeed(&adopt(&shell, "cluster.toml", "beta"))["warnings"].to_string(),
        "gamma has vouched gets the name zeta",
    );

    // Keys that have run are never proposed again, whatever is left of their journal.
    network.kill(process);
    shell.script("rm gamma/replica/data; mv disk gamma/replica/data");
    post(&shell, restore);
    assert_eq!(replicas[2]["signing_key"], signing_key(&shell, "gamma/replica.old-1"));
}

#[test]
#[ignore = "a long scenario"]
fn a_home_without_its_settings_is_restored_with_offline_keys() {
    let (mut network, shell) = start();
    network.kill(2);
    shell.write("gamma/replica/config.toml", "");
    shell.script("cd gamma/replica; mkdir backup-staging data.moved-1 data.waiting-2; touch initial-state replica.log notes");
    let restore = "member restore --proposal restore.toml --home gamma/client";
    shell.fail(restore, 6, "Exists");
    shell.script("rm gamma/replica/notes");

    // Unlike a directory without permissions, a link to itself is unreadable even for root.
    shell.script("ln -s unreadable unreadable");
    assert_contains(shell.fail(&format!("{restore} --output unreadable"), 6, "Io"), "cannot list");

    assert_eq!(shell.succeed(restore)["proposal"], "restore.toml");
    shell.script("test -d gamma/replica.old-1/backup-staging");
    assert!(pending(&shell).is_empty());
    shell.succeed("proposal sign restore.toml --home gamma/operator");
    assert_eq!(["alpha", "beta"].map(|name| approve(&shell, "restore.toml", name)), [false, true]);
    network.start_home("gamma/replica");
    eventually("the replica to vote", || (shell.line("doctor").code == 0).then_some(()));
}

#[test]
#[ignore = "a long scenario"]
fn a_home_that_is_restored_in_place_keeps_a_copy_of_its_damaged_settings() {
    let (mut network, shell) = start();
    network.kill(2);
    let damaged = "# tuned for this host\nlisten = ";
    shell.write("gamma/replica/config.toml", damaged);
    shell.script("rm -r gamma/replica/data; mkdir disk; ln -s ../../disk gamma/replica/data");
    let outcome = shell.line("member restore --home gamma/operator");
    assert_eq!(outcome.code, 0, "{outcome:?}");
    assert_contains(&outcome.stderr, "warning: the new home cannot take over the old settings");
    assert_eq!(shell.read("gamma/replica/replica.old-1/config.toml"), damaged);
    assert_contains(shell.read("gamma/replica/config.toml"), "replicas = [");
}

#[test]
#[ignore = "a long scenario"]
fn a_founders_client_rotates_its_transport_key_as_the_command_advises() {
    let (_network, shell) = start();
    let rotation = shell.line("key rotate-transport --home alpha/client");
    assert_contains(&rotation.stderr, "pbft account grant ACCOUNT --key FILE --post");
    shell.write("next.toml", rotation.text());
    let id = post(&shell, "account grant alpha --key next.toml --post");
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    shell.succeed("key rotate-transport --finish --home alpha/client");
    shell.succeed("put alpha/key value --home alpha/client");

    // The card still holds the old transport key.
    assert_eq!(shell.succeed("account grant alpha --key next.toml --proposal same.toml")["warnings"], json!([]));
    let rollback = post(&shell, "account grant alpha --key alpha/alpha.card --post");
    let client = signing_key(&shell, "alpha/client");
    let warning =
        format!("client {client} can then no longer connect with its present transport key: check that it holds the new one");
    assert_eq!(shell.succeed(&format!("proposal show {rollback} --home beta/operator"))["warnings"], json!([warning]));

    let rotation = shell.line("key rotate-transport --home alpha/operator");
    assert_contains(&rotation.stderr, "is replaced instead");
}

#[test]
#[ignore = "a long scenario"]
fn r28_founders_are_protected_from_the_first_write_and_shut_out_their_own_keys() {
    let (_network, shell) = start();
    assert_contains(shell.line("ceremony show cluster.toml").text(), "The account alpha starts with about 409 MiB, for");
    for key in ["beta/key", "shared/key"] {
        shell.succeed(&format!("put {key} value --home beta/client"));
    }
    shell.succeed("get shared/key --home alpha/client");
    for line in ["get beta/key", "delete beta/key", "put other value", "compact 2"] {
        shell.fail(&format!("{line} --home alpha/client"), 4, "PermissionDenied");
    }
    for forged in ["beta,alpha,gamma,delta", "alpha,beta,gamma", "alpha,beta,gamma,delta,extra"] {
        shell.write("forged.toml", shell.read("cluster.toml").replace(&NAMES.join(","), forged));
        assert_contains(shell.fail("ceremony show forged.toml", 3, "Configuration"), "account");
    }

    for (name, options) in [("stolen", ""), ("bound", " --user app")] {
        shell.write("keys.toml", shell.line(&format!("keygen --output {name} --join alpha/client")).text());
        shell.succeed(&format!("account grant alpha --key keys.toml --proposal keys-policy.toml{options}"));
    }
    assert_eq!(["alpha", "beta", "gamma"].map(|name| approve(&shell, "keys-policy.toml", name)), [false, false, true]);
    let suspend = |home| format!("account suspend {}", signing_key(&shell, home));
    for sender in ["beta/client", "alpha/operator", "bound", "beta/client --signed-by stolen"] {
        shell.fail(&format!("{} --home {sender}", suspend("alpha/client")), 4, "PermissionDenied");
    }
    // The thief strikes first, and is shut out all the same.
    shell.succeed(&format!("{} --home stolen", suspend("alpha/client")));
    shell.succeed(&format!("{} --signed-by alpha/client", suspend("stolen")));
    shell.succeed(&format!("{} --home beta/client", suspend("beta/client")));
    for home in ["stolen", "alpha/client", "beta/client"] {
        assert_eq!(shell.line(&format!("put shared/key stolen --home {home}")).code, 4);
    }
    let id = post(&shell, "account grant alpha --key alpha/alpha.card --post");
    let revision = shell.succeed("account list")["revision"].as_u64().unwrap();
    for outcome in approve_together(&shell, &id, ["beta", "gamma"]) {
        assert_eq!(outcome.code, 0, "{outcome:?}");
    }
    assert_eq!(shell.succeed("account list")["revision"], revision + 1);

    let stolen = signing_key(&shell, "stolen");
    assert_eq!(shell.succeed("account show alpha")["suspended"], json!([stolen]));
    assert_contains(shell.line("account show alpha").text(), &format!("has client {stolen} (suspended)\n"));
    let listed = shell.succeed("client list");
    let row = listed["clients"].as_array().unwrap().iter().find(|row| row["client"] == stolen).unwrap();
    assert_eq!((&row["role"], &row["suspended"]), (&json!("revoked"), &json!(true)));
    assert_eq!(shell.line("client list").text().matches("suspended").count(), 2);
    eventually("the readmission", || (shell.line("get shared/key --home alpha/client").text().trim() == "value").then_some(()));
}

#[test]
#[ignore = "a long scenario"]
fn a_proven_liar_does_not_shed_its_evidence_with_new_keys() {
    let (mut network, shell) = start_with(" --test-network");
    network.restart_as(0, "double-vote");
    eventually("the evidence", || {
        shell.line("put beta/key value --home beta/client");
        shell.line("doctor --home beta/client").text().find("is proven to have lied")
    });
    eventually("all to hold it", || {
        let status = shell.line("status --home beta/client -o json").json();
        (1..4).all(|replica| status["replicas"][replica]["evidence"].as_u64() > Some(0)).then_some(())
    });
    network.kill(0);
    shell.script("rm -r alpha/replica/data");
    let id = post(&shell, "member restore");
    let warning = "replica 0 is proven to have lied";
    assert_contains(shell.line("proposal list --home beta/operator").text(), warning);
    let approval = shell.succeed(&format!("proposal approve {id} --home beta/operator"));
    assert_contains(approval["warnings"].to_string(), warning);
    assert!(approve(&shell, &id, "gamma"));

    network.start_home("alpha/replica");
    let doctor = eventually("all to vote", || Some(shell.line("doctor --home beta/client")).filter(|doctor| doctor.code == 0));
    assert_contains(doctor.text(), "(alpha) is proven to have lied in epoch 0; replica 0");
}

#[test]
#[ignore = "a long scenario"]
fn operators_sign_a_successor_whose_backup_predates_their_last_change() {
    let (mut network, shell) = start();
    shell.succeed("put alpha/key value --home alpha/client");
    shell.succeed("status --wait-stable");
    shell.succeed("snapshot save alpha/replica backup");
    let id = post(&shell, "change quota 4GiB --post");
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    shell.succeed("member list --home beta/operator");
    network.kill_all();

    for (port, name) in (1..).zip(NAMES) {
        shell.script(&format!("rm -r {name}/replica"));
        shell.succeed(&format!("ceremony card {name} --address 127.0.0.1:{port} --roles replica --new-replica"));
    }
    let replicas = NAMES.map(|name| format!("--replica {name}/{name}.card")).join(" ");
    shell.succeed(&format!("recover backup {replicas} --output successor --home delta/operator"));
    for name in ["beta", "gamma"] {
        let signed = shell.line(&format!("proposal sign successor/proposal.toml --home {name}/operator"));
        assert_eq!(signed.code, 0, "{signed:?}");
        assert_contains(format!("{}{}", signed.text(), signed.stderr), "epoch 1");
    }
    shell.succeed("proposal submit successor/proposal.toml");
}
