//! In a cluster without accounts, the clients change only with the approval of several operators (R8).

use super::approvals::{approve, pending, post, start_with};
use super::signing_key;
use crate::harness::{Shell, assert_contains};
use serde_json::Value;

fn agree(shell: &Shell, line: &str) {
    let id = post(shell, line);
    assert_eq!(["beta", "gamma"].map(|name| approve(shell, &id, name)), [false, true]);
}

fn listed(shell: &Shell, key: &str) -> Value {
    let clients = shell.succeed("client list")["clients"].clone();
    clients.as_array().unwrap().iter().find(|row| row["client"] == key).cloned().unwrap_or_default()
}

#[test]
fn r08_one_operator_only_suspends_a_client_and_all_else_needs_the_threshold() {
    let (_network, shell) = start_with(" --open");
    let gamma = signing_key(&shell, "gamma/client");
    for home in ["shop", "reader"] {
        shell.write(&format!("{home}.toml"), shell.line(&format!("keygen --output {home} --join delta/client")).text());
    }
    shell.write("next.toml", shell.line("key rotate-transport --home gamma/client").text());
    for line in ["client add shop.toml", "client rotate next.toml"] {
        assert_contains(shell.fail(&format!("{line} --home delta/operator"), 4, "PermissionDenied"), "--post");
    }

    // One proposal holds three changes. Another is posted meanwhile, and becomes stale.
    for line in ["client add shop.toml", "client add reader.toml --role read", "client rotate next.toml"] {
        shell.succeed(&format!("{line} --proposal clients.toml"));
    }
    let overtaken = post(&shell, &format!("client revoke {gamma} --post --home delta/operator"));
    assert_eq!(pending(&shell)[0]["effects"][0], format!("Revoke client {gamma} (gamma) permanently."));
    for name in ["alpha", "beta", "gamma"] {
        assert_eq!(
            shell.succeed(&format!("proposal sign clients.toml --home {name}/operator"))["effects"].as_array().unwrap().len(),
            3
        );
    }
    assert_eq!(shell.succeed("proposal submit clients.toml --home alpha/client")["client_revision"], 1);
    assert_contains(shell.fail("proposal submit clients.toml", 4, "InvalidChange"), "applied already");
    shell.fail(&format!("proposal approve {overtaken}"), 4, "UnknownProposal");
    shell.succeed("key rotate-transport --finish --home gamma/client");
    shell.succeed("put fee 10 --home shop");
    shell.fail("put fee 0 --home reader", 4, "ReadOnly");
    shell.fail("client add shop.toml --post", 4, "AlreadyAuthorised");

    assert_eq!(shell.succeed(&format!("client revoke {gamma} --home delta/operator"))["suspended"], true);
    assert_eq!(listed(&shell, &gamma)["suspended"], true);
    agree(&shell, "client add next.toml --post");
    assert_eq!(shell.succeed("get fee --home gamma/client")["value"], "10");

    let shop = signing_key(&shell, "shop");
    agree(&shell, &format!("client revoke {shop} --post"));
    assert_eq!((&listed(&shell, &shop)["role"], &listed(&shell, &shop)["suspended"]), (&"revoked".into(), &Value::Null));
    shell.fail("client add shop.toml --post", 4, "Revoked");
    assert_eq!(shell.succeed("member list")["epoch"], 0);
}
