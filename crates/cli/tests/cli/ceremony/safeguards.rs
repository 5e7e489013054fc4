//! No operator decides alone, and no change weakens the cluster by accident.

use super::approvals::{approve, pending, post, start};
use super::{CARDS, Founders, NAMES, adopt, signing_key};
use crate::harness::{Network, Shell, assert_contains};
use serde_json::json;

/// The signing key file of a replica whose key is in an agent.
const AGENT_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILYvEJups8rYpJjHWn7oPvCEbuyCUQaut5FNvRyCr854";

#[test]
#[ignore = "a long scenario"]
fn r36_a_withdrawn_approval_does_not_count_in_an_exported_file() {
    let (_network, shell) = start();
    shell.succeed("put alpha/plan private --home alpha/client");
    let beta = signing_key(&shell, "beta/operator");
    for (file, change) in [("policy.toml", "account grant delta --read alpha/"), ("quota.toml", "change quota 4GiB")] {
        let id = post(&shell, &format!("{change} --post"));
        assert!(!approve(&shell, &id, "beta"));
        shell.succeed(&format!("proposal export {id} {file}"));
        assert_eq!(shell.succeed(&format!("proposal withdraw {id} --home beta/operator"))["signatures"], 1);
        shell.succeed(&format!("proposal sign {file} --home gamma/operator"));
        assert_contains(shell.fail(&format!("proposal submit {file} --home gamma/client"), 4, "TooFewSignatures"), "2 of the 3");

        let late = shell.line(&format!("proposal approve {file} --home gamma/operator -o json"));
        assert_eq!((&late.json()["applied"], &late.json()["signatures"]), (&json!(false), &json!(2)));
        assert_contains(&late.stderr, &format!("{beta} (beta) has withdrawn its approval"));
        assert!(!pending(&shell)[0]["signed_by"].as_array().unwrap().contains(&json!(beta)));

        assert!(approve(&shell, &id, "beta"), "beta changes its mind");
        assert_contains(shell.fail(&format!("proposal withdraw {file} --home beta/operator"), 4, "NotWithdrawn"), "too late");
    }

    // These signatures are never posted.
    shell.succeed("change threshold 1 --proposal takeover.toml");
    for name in &NAMES[..3] {
        shell.succeed(&format!("proposal sign takeover.toml --home {name}/operator"));
    }
    shell.fail("proposal withdraw takeover.toml --home beta/client", 4, "NotAnOperator");
    shell.succeed("proposal withdraw takeover.toml --home beta/operator");
    shell.fail("proposal submit takeover.toml", 4, "TooFewSignatures");
    assert_eq!(shell.succeed("member list")["signatures_required"], 3);
}

#[test]
#[ignore = "a long scenario"]
fn r36_a_cluster_that_cannot_enforce_a_withdrawal_says_so_until_its_store_is_upgraded() {
    let (founders, shell) = Founders::new("replica,operator,client");
    shell.succeed(&format!("ceremony combine {CARDS} --profile lan --protocol-version 2"));
    shell.script("sed -Ei 's/store [0-9]+,/store 5,/' cluster.toml");
    let (_network, shell) = (founders.start(&shell), shell.with("PBFT_HOME", "alpha/operator"));
    let id = post(&shell, "change quota 4GiB --post");
    assert_contains(shell.fail(&format!("proposal withdraw {id}"), 4, "NotWithdrawn"), "a copy of it still counts");
    assert!(pending(&shell).is_empty());

    let upgrade = post(&shell, "change version --service-version 6 --post");
    assert_contains(pending(&shell)[0]["warnings"].to_string(), "first upgrade all that read a sealed range");
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &upgrade, name)), [false, true]);
    let id = post(&shell, "change quota 4GiB --post");
    shell.succeed(&format!("proposal withdraw {id}"));
}

#[test]
#[ignore = "a long scenario"]
fn r22_the_threshold_follows_the_number_of_operators() {
    let (_network, shell) = start();
    let required = || shell.succeed("member list")["signatures_required"].clone();
    shell.write("epsilon.toml", shell.line("keygen --output epsilon --join alpha/operator").text());
    let id = post(&shell, "operator add epsilon.toml --post");
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    assert_eq!(required(), 4);
    assert_eq!(shell.succeed("operator add epsilon.toml --post")["already_done"], true);

    let id = post(&shell, &format!("operator remove {} --post", signing_key(&shell, "epsilon")));
    assert_eq!(["beta", "gamma", "delta"].map(|name| approve(&shell, &id, name)), [false, false, true]);
    assert_eq!(required(), 3);
}

/// Gives the client in `home` a new transport key with these approvers' signatures.
fn regrant(shell: &Shell, home: &str) {
    shell.write("next.toml", shell.line(&format!("key rotate-transport --home {home}")).text());
    let id = post(shell, "account grant default --key next.toml --post");
    assert_eq!(shell.succeed(&format!("proposal approve {id} --home second"))["applied"], true);
    shell.succeed(&format!("key rotate-transport --finish --home {home}"));
}

#[test]
#[ignore = "a long scenario"]
fn r28_without_accounts_no_operator_rekeys_another_and_readers_stay_readers() {
    let network = Network::start(None);
    let shell = network.shell().with("PBFT_HOME", "net/operator");
    for home in ["second", "reader", "suspended"] {
        shell.write(&format!("{home}.toml"), shell.line(&format!("keygen --output {home} --join net/operator")).text());
    }
    for home in ["reader", "suspended"] {
        shell.succeed(&format!("client add {home}.toml --role read"));
    }
    shell.succeed("operator add second.toml");
    assert_eq!(shell.succeed("member list")["signatures_required"], 2);
    shell.write("next.toml", shell.line("key rotate-transport --home second").text());
    shell.fail("client rotate next.toml", 4, "PermissionDenied");

    shell.succeed("put fee 10 --home net/client-0");
    shell.succeed(&format!("client revoke {}", signing_key(&shell, "suspended")));
    for home in ["reader", "suspended"] {
        regrant(&shell, home);
        assert_eq!(shell.succeed(&format!("get fee --home {home}"))["value"], "10");
        shell.fail(&format!("put fee 0 --home {home}"), 4, "ReadOnly");
    }
}

#[test]
#[ignore = "a long scenario"]
fn r38_a_range_is_sealed_with_the_secret_of_another_only_on_request() {
    let (_network, shell) = start();
    let [first, second] =
        [(); 2].map(|()| shell.succeed("secret create --home alpha/client")["secret"].as_str().unwrap().to_owned());
    let seal = |range: &str, secret: &str| format!("account seal {range} --secret {secret} --contact alpha");
    for secret in [&first, &second] {
        let id = post(&shell, &format!("{} --post", seal("shared/deals/", secret)));
        assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    }
    for (range, secret) in [("shared/pay/", &second), ("shared/pay/", &first), ("shared/deals/", &first)] {
        for option in ["--post", "--proposal seal.toml"] {
            assert_contains(shell.fail(&format!("{} {option}", seal(range, secret)), 4, "SecretInUse"), "shared/deals/");
        }
    }
    assert!(pending(&shell).is_empty());
    post(&shell, &format!("{} --reuse-secret --post", seal("shared/pay/", &second)));
    assert_contains(pending(&shell)[0]["warnings"].to_string(), "the same secret seals the keys that begin with \\\"shared/deals/");
}

#[test]
#[ignore = "a long scenario"]
fn a_signing_key_leaves_the_agent_only_on_request() {
    let mut network = Network::start(None);
    network.kill(3);
    let shell = network.shell();
    shell.write("net/replica-3/keys/signing.key", AGENT_KEY);
    let commands = ["key rotate --home net/replica-3", "member restore 3 --output net/replica-3 --force --home net/operator"];
    shell.script("rm -r net/replica-3/data");
    for command in commands {
        assert_contains(shell.fail(command, 2, "Usage"), "--leave-agent");
    }
    assert_eq!(shell.script("ls net/replica-3/keys"), "signing.key\ntransport.key");
    shell.succeed(&format!("{} --leave-agent", commands[1]));
}

#[test]
fn r29_an_approver_withdraws_from_a_joint_write_and_can_approve_again() {
    let (_network, shell) = start();
    let id = post(&shell, "account guard shared/ --threshold 3 --of alpha,beta,gamma,delta --post");
    assert_eq!(["beta", "gamma"].map(|name| approve(&shell, &id, name)), [false, true]);
    shell.write("write.json", r#"{"success": [{"op": "put", "key": "shared/fee", "value": "10"}]}"#);
    let write = shell.succeed("joint propose write.json --home alpha/client")["joint_write"].clone();
    let [id, digest] = ["id", "digest"].map(|field| write[field].as_str().unwrap());
    let state_after =
        |name: &str| shell.succeed(&format!("joint approve {id} {digest} --home {name}/client"))["joint_write"]["state"].clone();

    assert_eq!(state_after("beta"), "pending");
    shell.fail(&format!("joint withdraw {id} --home gamma/client"), 4, "PermissionDenied");
    shell.succeed(&format!("joint withdraw {id} --home beta/client"));
    assert_eq!(state_after("gamma"), "pending");
    assert_eq!(state_after("beta"), "succeeded");
    shell.fail(&format!("joint withdraw {id} --home beta/client"), 4, "NoSuchJointWrite");
}

#[test]
fn r38_no_secret_is_shared_with_a_card_that_has_another_organisations_keys() {
    let (_founders, shell) = Founders::new("replica,operator,client");
    shell.succeed(&format!("ceremony combine {CARDS}"));
    shell.succeed(&adopt(&shell, "cluster.toml", "alpha"));
    let secret = shell.succeed("secret create --home alpha/client")["secret"].as_str().unwrap().to_owned();
    let share = |card: &str| format!("secret share {secret} --to {card} --unchecked --home alpha/client");

    shell.script("mkdir misnamed && cp -a gamma/client misnamed/");
    shell.succeed("ceremony card beta --roles client --output misnamed");
    let refusal = shell.fail(&share("misnamed/beta.card"), 3, "Configuration");
    assert_contains(refusal, "it is a card of beta, but has the keys of the client of gamma");

    let shared = shell.succeed(&share("beta/beta.card"));
    assert_eq!(shared["recipient"]["signing_key"], signing_key(&shell, "beta/client"));
}
