//! Whole organisations that leave and join with one proposal (R22).

use super::approvals::{approve, pending, post, start, start_with};
use super::{NAMES, adopt, signing_key};
use crate::harness::{Shell, assert_contains, eventually};
use pbft_localnet::free_ports;
use serde_json::json;

const CARD: &str = "epsilon/epsilon.card";

fn make_card(shell: &Shell) {
    shell.succeed(&format!("ceremony card epsilon --address {}", free_ports(1).unwrap()[0]));
}

fn adopt_card(shell: &Shell) {
    shell.succeed(&format!("ceremony combine {CARD} --join beta/operator"));
    for name in NAMES.into_iter().chain(["epsilon"]) {
        shell.succeed(&adopt(shell, "cluster.toml", name));
    }
}

fn assert_shut_out(shell: &Shell, name: &str) {
    for (line, home) in [("put shared/price 0", "client"), ("change quota 4GiB --post", "operator")] {
        let outcome = shell.line(&format!("{line} --timeout 2s --home {name}/{home}"));
        assert_ne!(outcome.code, 0, "{outcome:?}");
    }
}

#[test]
fn r22_one_proposal_replaces_an_organisation_and_names_the_secrets_to_change() {
    let (mut network, shell) = start();
    let secret = shell.succeed("secret create --home delta/client")["secret"].as_str().unwrap().to_owned();
    let id = post(&shell, &format!("account seal shared/deals/ --secret {secret} --contact delta --post"));
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);

    assert_contains(shell.fail("organisation expel delta --post", 4, "InvalidChange"), "--keep-replica");
    let replace = format!("organisation replace delta --with {CARD} --post");
    make_card(&shell);
    shell.fail(&replace, 3, "NoCard");
    adopt_card(&shell);
    let id = post(&shell, &replace);
    let shown = shell.succeed(&format!("proposal show {id} --home beta/operator"));
    for name in ["delta", "epsilon"] {
        for role in ["replica", "operator", "client"] {
            assert_contains(shown["effects"].to_string(), &format!("{} ({name})", signing_key(&shell, &format!("{name}/{role}"))));
        }
    }
    let must_change = r#"the secret of the keys that begin with \"shared/deals/\" must change"#;
    assert_contains(shown["warnings"][0].to_string(), must_change);
    for misleading in ["part of its", "undoes a suspension", "not signed by delta", "and delta; signed", "has no card"] {
        assert!(!shown.to_string().contains(misleading), "{misleading}: {shown}");
    }

    // The third operator's key stays offline.
    assert!(!approve(&shell, &id, "beta"));
    shell.succeed(&format!("proposal export {id} replace.toml"));
    assert_contains(shell.read("replace.toml"), "# edit: Take all rights from \"delta\".\n");
    let signed = shell.succeed("proposal sign replace.toml --home gamma/operator");
    assert_contains(signed["warnings"].to_string(), "must change");
    assert_eq!(shell.succeed("proposal submit replace.toml --home alpha/client")["applied"], true);
    let repeated = shell.succeed(&replace);
    assert_eq!(repeated["already_done"], true);
    assert_contains(repeated["warnings"].to_string(), must_change);
    assert_contains(shell.succeed("secret list --home beta/client")["warnings"].to_string(), must_change);

    network.start_home("epsilon/replica");
    for key in ["epsilon/key", "shared/price"] {
        shell.succeed(&format!("put {key} 1 --home epsilon/client"));
    }
    shell.fail("get delta/key --home epsilon/client", 4, "PermissionDenied");
    assert_shut_out(&shell, "delta");
    let replicas = shell.succeed("member list")["replicas"].clone();
    assert_eq!(json!([0, 1, 2, 3].map(|id| &replicas[id]["organisation"])), json!(["alpha", "beta", "gamma", "epsilon"]));
    post(&shell, "change quota 4GiB --post --home epsilon/operator");

    let summary = shell.line(&format!("ceremony combine {CARD} --join beta/operator"));
    for outdated in ["The account delta starts", "if admitted"] {
        assert!(!summary.text().contains(outdated), "{summary:?}");
    }
}

#[test]
#[ignore = "a long scenario"]
fn r22_an_expelled_organisation_returns_with_a_new_card() {
    let (_network, shell) = start();
    let secret = shell.succeed("secret create --home delta/client")["secret"].as_str().unwrap().to_owned();
    let id = post(&shell, &format!("account seal shared/deals/ --secret {secret} --contact delta --post"));
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    let id = post(&shell, "organisation expel delta --keep-replica --threshold 3 --post");
    assert!(!approve(&shell, &id, "beta"));
    let last = shell.line(&format!("proposal approve {id} --home gamma/operator"));
    assert_eq!(last.stderr.matches("must change").count(), 2, "before and after the change: {last:?}");

    assert_contains(shell.fail("organisation admit delta/delta.card --post", 4, "KeyInUse"), "--output NEW-DIR");
    shell.succeed("ceremony card delta --roles operator,client --output delta-2");
    shell.succeed("ceremony combine delta-2/delta.card --join alpha/operator");
    for name in ["alpha", "delta-2"] {
        shell.succeed(&adopt(&shell, "cluster.toml", name));
    }
    let id = post(&shell, "organisation admit delta-2/delta.card --post");
    let approval = shell.succeed(&format!("proposal approve {id} --home beta/operator"));
    assert_contains(approval["warnings"].to_string(), "run pbft ceremony adopt cluster.toml DIR");
    assert!(approve(&shell, &id, "gamma"));
    assert_contains(approval["warnings"].to_string(), "does not get the range delta/");
    shell.succeed("put shared/price 1 --home delta-2/client");
    shell.fail("get delta/key --home delta-2/client", 4, "PermissionDenied");
    let id = post(&shell, "account grant delta --read-write delta/ --post");
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    shell.succeed("put delta/key 1 --home delta-2/client");
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_change_of_the_policy_makes_an_expulsion_stale() {
    let (_network, shell) = start();
    let id = post(&shell, "organisation expel delta --keep-replica --post");
    shell.succeed(&format!("proposal export {id} expel.toml"));
    let other = post(&shell, "account grant delta --read alpha/ --post");
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &other, name)), [false, true]);
    assert!(pending(&shell).is_empty());
    shell.fail("proposal approve expel.toml --home beta/operator", 4, "StaleProposal");
    for name in ["beta", "gamma"] {
        shell.succeed(&format!("proposal sign expel.toml --home {name}/operator"));
    }
    shell.fail("proposal submit expel.toml", 4, "StaleProposal");
    shell.succeed("put shared/price 1 --home delta/client");
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_cluster_without_accounts_admits_and_expels_an_organisation() {
    let (mut network, shell) = start_with(" --open");
    make_card(&shell);
    adopt_card(&shell);
    let id = post(&shell, &format!("organisation admit {CARD} --post"));
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    network.start_home("epsilon/replica");
    shell.succeed("put key value --home epsilon/client");
    eventually("all to vote", || (shell.line("doctor").code == 0).then_some(()));

    let id = post(&shell, "organisation expel delta --post");
    assert_eq!(["beta", "gamma", "epsilon"].map(|name| approve(&shell, &id, name)), [false, false, true]);
    assert_shut_out(&shell, "delta");
    assert_eq!(shell.succeed("account list")["revision"], 0);
}

#[test]
#[ignore = "a long scenario"]
fn r22_doctor_reports_an_evicted_liar_until_its_organisation_is_expelled() {
    let (mut network, shell) = start_with(" --test-network");
    network.restart_as(3, "double-vote");
    eventually("all to hold the evidence", || {
        shell.line("put beta/key value --home beta/client");
        let status = shell.line("status --home beta/client -o json").json();
        (0..3).all(|replica| status["replicas"][replica]["evidence"].as_u64() > Some(0)).then_some(())
    });
    assert_contains(shell.line("evidence list").text(), "pbft organisation replace delta --with CARD --post");
    network.kill(3);
    make_card(&shell);
    adopt_card(&shell);
    let id = post(&shell, &format!("member replace delta --with {CARD} --post"));
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    network.start_home("epsilon/replica");

    let powers = "its operator still signs changes, and its client is still authorised, and its account still has rights";
    eventually("doctor's warning", || shell.line("doctor").text().find(powers));
    assert_contains(shell.line("evidence list").text(), "pbft organisation expel delta --post");
    let id = post(&shell, &format!("organisation replace delta --with {CARD} --post"));
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    eventually("no warning", || (shell.line("doctor").code == 0).then_some(()));
    assert_shut_out(&shell, "delta");
    shell.succeed("put shared/price 1 --home epsilon/client");
}

#[test]
#[ignore = "a long scenario"]
fn r22_the_approvers_of_an_expulsion_see_the_clients_that_are_on_no_card() {
    let (mut network, shell) = start_with(" --open --protocol-version 3");
    let add_client = |name: &str| {
        shell.write("keys.toml", shell.line(&format!("keygen --output {name} --join delta/client")).text());
        shell.succeed("client add keys.toml --home delta/operator");
        signing_key(&shell, name)
    };
    let [known, unknown] = ["known", "unknown"].map(add_client);
    network.kill(3);
    let id = post(&shell, &format!("organisation expel delta --keep-replica --key {known} --post"));
    let warnings = shell.succeed(&format!("proposal show {id} --home beta/operator"))["warnings"].to_string();
    assert_eq!([&known, &unknown].map(|key| warnings.contains(key.as_str())), [false, true], "{warnings}");

    assert!(!approve(&shell, &id, "beta"));
    let late = add_client("late");
    let last = shell.succeed(&format!("proposal approve {id} --home gamma/operator"));
    assert_eq!(last["applied"], true);
    assert_contains(last["warnings"].to_string(), &late);
}
