//! Tests etcd's users and roles on several gateways. The comparison with real etcd is in `.ci/deep`.

use super::{AS_BETA, AS_OPERATOR, new_client, with_accounts};
use crate::gateway::http::{Gateway, base64};
use crate::gateway::import::save_snapshot;
use crate::gateway::{CA, CERTIFICATE, KEY};
use crate::harness::{Network, assert_contains, assert_error, eventually, path};
use serde_json::{Value, json};
use std::fs;

const DENIED: &str = "403 7 etcdserver: permission denied";
const INVALID_TOKEN: &str = "401 16 etcdserver: invalid auth token";
const FAILED: &str = "400 3 etcdserver: authentication failed, invalid user ID or password";

fn key(key: &str) -> Value {
    json!({ "key": base64(key) })
}

/// From `b` to before `t`, which includes beta's keys and the shared ones.
fn permission() -> Value {
    json!({ "permType": "READWRITE", "key": base64("b"), "range_end": base64("t") })
}

/// Adds the users root and app, each with a role of its name, and logs in as root.
fn enable_users(gateway: &mut Gateway) {
    for name in ["root", "app"] {
        gateway.call("auth/user/add", json!({ "name": name, "password": format!("{name}-password") }));
        gateway.call("auth/role/add", json!({ "name": name }));
        gateway.call("auth/user/grant", json!({ "user": name, "role": name }));
    }
    gateway.call("auth/role/grant", json!({ "name": "app", "perm": permission() }));
    gateway.call("auth/enable", json!({}));
    gateway.log_in("root", "root-password");
}

#[test]
#[ignore = "a long scenario"]
fn r28_a_revocation_takes_effect_at_once_on_all_gateways_of_the_account() {
    let network = with_accounts(Some("wrong-replier"));
    new_client(&network, "other");
    network.succeed(&format!("account grant alpha --key other.toml {AS_OPERATOR}"));
    // Even beta's gateway has the secret.
    let secret = network.client().join("keys/gateway.secret");
    let [mut admin, mut app, mut beta] =
        ["net/client-0", "other", "net/client-1"].map(|home| Gateway::start(&network, home, &["--secret-file", path(&secret)]));
    let mut anonymous = app.watch(key("shared/key"));
    enable_users(&mut admin);
    assert_eq!(anonymous.next()["cancel_reason"], "rpc error: code = InvalidArgument desc = etcdserver: user name is empty");
    assert_eq!(app.error("kv/range", key("shared/key")), "400 3 etcdserver: user name is empty");
    for name in ["app", "nobody"] {
        assert_eq!(app.error("auth/authenticate", json!({ "name": name, "password": "wrong" })), FAILED);
    }

    app.log_in("app", "app-password");
    assert_eq!(
        [app.error("kv/put", key("alpha/key")), app.error("kv/put", key("beta/key")), app.error("auth/disable", "{}")],
        [DENIED; 3]
    );
    let (mut revoked, mut kept) = (app.watch(key("shared/key")), admin.watch(key("shared/key")));
    assert_eq!(revoked.exchange(json!({ "create_request": key("alpha/key") }))["watch_id"], "-1");
    beta.put("beta/key", "hidden");
    app.put("shared/key", "1");
    assert_eq!(revoked.events(1)[0]["kv"]["mod_revision"], "3");
    assert_eq!(network.succeed(&format!("history shared/key {AS_BETA}"))["versions"][0]["author"]["user"], "app");

    admin.call("auth/user/revoke", json!({ "name": "app", "role": "app" }));
    admin.put("shared/key", "2");
    assert_eq!(app.error("kv/range", key("shared/key")), DENIED);
    assert_eq!(revoked.next()["cancel_reason"], "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    assert_eq!(kept.events(2)[1]["kv"]["mod_revision"], "4");
    admin.call("auth/user/changepw", json!({ "name": "app", "password": "new" }));
    assert_eq!(app.error("kv/range", key("shared/key")), INVALID_TOKEN);

    enable_users(&mut beta);
    for token in [beta.token.clone(), Some("forged".to_owned())] {
        app.token = token;
        assert_eq!(app.error("kv/range", key("shared/key")), INVALID_TOKEN);
    }

    fs::remove_file(&secret).unwrap();
    assert_eq!(admin.error("auth/authenticate", json!({ "name": "root", "password": "root-password" })), FAILED);
    let reset = ["account", "reset-password", "root"];
    assert_error(network.json_with_input(&reset, b"recovered\n"), 3, "Configuration");
    assert!(!secret.exists());
    for (options, is_new) in [(&["--create-secret"][..], true), (&[], false)] {
        let done = json!({ "ok": true, "user": "root", "created_secret": is_new });
        assert_eq!(network.json_with_input(&[&reset, options].concat(), b"recovered\r\n"), (0, done));
    }
    admin.log_in("root", "recovered");
    assert_eq!(admin.call("auth/user/list", json!({}))["users"], json!(["app", "root"]));
}

#[test]
#[ignore = "a long scenario"]
fn r28_a_certificate_or_a_bound_key_names_the_user_and_import_copies_roles() {
    let network = with_accounts(None);
    ["secure", "bound"].into_iter().for_each(|name| _ = new_client(&network, name));
    network.succeed(&format!("account grant alpha --key secure.toml {AS_OPERATOR}"));
    network.succeed(&format!("account grant alpha --key bound.toml --user app {AS_OPERATOR}"));
    let mut admin = Gateway::start(&network, "net/client-0", &[]);
    enable_users(&mut admin);
    network.succeed("put shared/key 1 --home bound");
    network.refuse("put alpha/key 1 --home bound", "PermissionDenied");
    network.refuse("get shared/key --home secure", "PermissionDenied");

    let secure = Gateway::start(&network, "secure", &["--cert-file", CERTIFICATE, "--key-file", KEY, "--trusted-ca-file", CA]);
    let target = Network::start(None);
    let tls = ["--endpoints", &secure.url, "--cacert", CA, "--cert", CERTIFICATE, "--key", KEY];
    let import = || {
        target
            .json(&[&["import", "--prefix", "shared/", "--overwrite", "--drop-protection", "--timeout", "60s"], &tls[..]].concat())
    };
    assert_error(import(), 6, "Etcd");
    admin.call("auth/user/add", json!({ "name": "pbft test loopback", "options": { "no_password": true } }));
    for (role, expected) in [("app", json!([1, 0, 0, true])), ("root", json!([1, 2, 3, false]))] {
        admin.call("auth/user/grant", json!({ "user": "pbft test loopback", "role": role }));
        let (_, summary) = import();
        assert_eq!(json!(["keys", "roles", "users", "skipped_users"].map(|name| &summary[name])), expected);
    }
    let copy = Gateway::start(&target, "net/client-1", &[]);
    assert_eq!(copy.call("auth/role/get", json!({ "role": "app" }))["perm"], json!([permission()]));
    assert_eq!(copy.call("auth/user/get", json!({ "name": "app" }))["roles"], json!(["app"]));
}

#[test]
#[ignore = "a long scenario"]
fn r28_a_lock_and_an_import_reach_only_the_callers_keys() {
    let network = with_accounts(None);
    let [alpha, mut beta] = ["net/client-0", "net/client-1"].map(|home| Gateway::start(&network, home, &[]));
    alpha.call("lease/grant", json!({ "ID": 7, "TTL": 600 }));
    alpha.call("kv/put", json!({ "key": base64("shared/key"), "lease": 7 }));
    beta.put("beta/key", "1");
    alpha.put("alpha/key", "alpha's secret");
    assert_eq!(beta.error("lock/lock", json!({ "name": base64("alpha"), "lease": 9 })), DENIED);
    assert_eq!(beta.error("election/leader", json!({ "name": base64("alpha") })), DENIED);

    network.succeed(&format!("account grant alpha --read beta/ {AS_OPERATOR}"));
    let file = save_snapshot(&alpha, &network);
    enable_users(&mut beta);
    beta.token = None;
    assert_eq!(beta.error("maintenance/hash", "{}"), "400 3 etcdserver: user name is empty");

    // Under a policy, only the operators can let an import keep its revisions.
    let target = with_accounts(None);
    let import = ["import", "--snapshot", path(&file), "--prefix", "shared/"];
    assert_error(target.json(&import), 4, "PermissionDenied");
    target.succeed(&format!("account grant alpha --compact {AS_OPERATOR}"));
    // This refusal creates no lease, so the next import does.
    assert_error(target.json(&import[..3]), 4, "PermissionDenied");
    let (code, summary) = target.json(&import);
    assert_eq!((code, json!(["keys", "leases", "revision"].map(|name| &summary[name]))), (0, json!([1, 1, 4])), "{summary}");
}

#[test]
fn r28_a_gateway_that_gets_an_account_keeps_asking_for_passwords() {
    let network = Network::start_with_store(None, 3);
    let mut gateway = Gateway::start(&network, "net/client-0", &[]);
    enable_users(&mut gateway);
    network.succeed("status --wait-stable");
    network.redirect("key show", "shop.toml");
    let create = format!("account create shop --key shop.toml --read-write shop/ {AS_OPERATOR}");
    assert_contains(network.shell().fail(&create, 4, "InvalidChange"), "shop asks for no password");
    network.succeed(&format!("change version --service-version 4 {AS_OPERATOR}"));
    assert_contains(network.line(&create).stderr, "shop gets a copy of the users");

    gateway.token = None;
    assert_eq!(gateway.error("kv/range", key("shop/salary")), "400 3 etcdserver: user name is empty");
    assert_eq!(gateway.error("auth/authenticate", json!({ "name": "root", "password": "guessed" })), FAILED);
    eventually("the log", || gateway.process.log().find(r#"event="login_failed" user="root" peer="127.0.0.1:"#));
    gateway.log_in("root", "root-password");
    assert_eq!(gateway.put("shop/salary", "1")["header"], "2");

    // A new client inherits no users.
    new_client(&network, "other");
    let said = network.line(&format!("account create other --key other.toml --read-write shop/ {AS_OPERATOR}")).stderr;
    assert_contains(said, ", for which the users of shop need one");
}

#[test]
fn r28_signers_learn_that_an_account_lifts_a_clients_read_only_role() {
    let network = Network::start(None);
    new_client(&network, "reader");
    network.succeed(&format!("client add reader.toml --role read {AS_OPERATOR}"));
    let said = network.line(&format!("account create shop --key reader.toml --read-write shop/ {AS_OPERATOR}")).stderr;
    assert_contains(said, "is read-only at present, and can then write whatever shop may");
}
