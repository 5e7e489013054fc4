//! Tests that a snapshot, an import and `snapshot load` give a whole and protected copy, or fail.

use super::http::{Gateway, base64};
use super::import::save_snapshot;
use crate::harness::{Network, assert_contains, command, eventually, path};
use pbft_localnet::Process;
use serde_json::{Value, json};
use std::fs;

const PARTIAL: &str = "403 7 pbft: a snapshot or hash covers the whole store";

fn operate(network: &Network, arguments: &str) {
    network.succeed(&format!("account {arguments} --home net/operator"));
}

/// Makes client 0 the account alpha and client 1 the account beta, which share `s/`.
fn create_accounts(network: &Network) {
    for (number, name) in ["alpha", "beta"].into_iter().enumerate() {
        network.redirect(&format!("key show --home net/client-{number}"), "keys.toml");
        operate(network, &format!("create {name} --key keys.toml --read-write s/"));
    }
    operate(network, "revoke default --all");
}

/// Saves a backup, and returns the command that loads it.
fn save_backup(network: &Network) -> String {
    network.succeed("status --wait-stable");
    eventually("a current backup", || {
        (network.line("snapshot save net/replica-0 backup -o json").json()["current"] == true).then_some(())
    });
    format!("snapshot load {} --genesis {}", path(&network.folder().join("backup")), path(&network.genesis()))
}

/// The arguments of the `pbft account` commands that a message asks for.
fn remedies(message: &str) -> Vec<&str> {
    message.split('`').filter_map(|part| part.strip_prefix("pbft account ")?.strip_suffix(" --post")).collect()
}

fn holds(bytes: &[u8], part: &str) -> bool {
    bytes.windows(part.len()).any(|window| window == part.as_bytes())
}

fn assert_refuses_snapshot_and_hash(gateway: &Gateway) {
    assert_contains(gateway.error("maintenance/hashkv", "{}"), PARTIAL);
    assert_eq!(gateway.stream_with("maintenance/snapshot", &[json!({})]).status(), 403);
}

fn add_user(gateway: &Gateway, name: &str) {
    gateway.call("auth/user/add", json!({ "name": name, "password": name }));
    gateway.call("auth/role/add", json!({ "name": name }));
    gateway.call("auth/user/grant", json!({ "user": name, "role": name }));
}

/// Gives `s/` a guard, an append-only range and a sealed range. Returns the secret's ID.
fn protect_keys(source: &Network, gateway: &Gateway) -> String {
    create_accounts(source);
    for (lease, key) in [(7, "s/rules/ended"), (8, "s/rules/leased")] {
        gateway.call("lease/grant", json!({ "ID": lease, "TTL": 600 }));
        gateway.call("kv/put", json!({ "key": base64(key), "value": base64("10"), "lease": lease }));
    }
    operate(source, "guard s/rules/ --threshold 2 --of alpha,beta");
    gateway.call("lease/revoke", json!({ "ID": 7 }));
    operate(source, "guard s/log/ --append --threshold 2 --of alpha,beta");
    source.succeed("put s/log/1 paid");
    let secret = source.succeed("secret create")["secret"].as_str().unwrap().to_owned();
    operate(source, &format!("seal s/deals/ --secret {secret} --contact alpha"));
    source.succeed("put s/deals/1 confidential");
    secret
}

/// Runs a copy that brings keys under the guard on `s/rules/`, and then closes that guard.
fn copy_and_close(target: &Network, copy: &str) {
    let said = target.shell().fail(copy, 1, "GuardOpen");
    assert_eq!(remedies(&said), ["guard s/rules/ --threshold 2 --of alpha,beta"]);
    target.refuse("put s/rules/ended changed", "PermissionDenied");
    operate(target, remedies(&said)[0]);
    target.succeed(copy);
    target.refuse("put s/rules/new 1", "PermissionDenied");
    let rules = target.succeed("range s/rules/ --prefix");
    let found =
        Vec::from_iter(rules["kvs"].as_array().unwrap().iter().map(|entry| json!([entry["key"], entry["value"], entry["lease"]])));
    assert_eq!(found, [json!(["s/rules/ended", "10", null]), json!(["s/rules/leased", "10", null])]);
}

#[test]
#[ignore = "a long scenario"]
fn guarded_append_only_and_sealed_keys_are_copied_only_into_the_same_protection() {
    let source = Network::start(None);
    let gateway = Gateway::start(&source, "net/client-0", &[]);
    let secret = protect_keys(&source, &gateway);
    let file = save_snapshot(&gateway, &source);
    assert_eq!(["confidential", "paid"].map(|value| holds(&fs::read(&file).unwrap(), value)), [false, true]);
    let load = format!("{} --without-register", save_backup(&source));
    let import = format!("import --snapshot {} --prefix s/ --overwrite", path(&file));

    for copy in [load, format!("{import} --without-register")] {
        let target = Network::start(None);
        let said = target.shell().fail(&copy, 4, "WouldLoseProtection");
        let seal = format!("seal s/deals/ --secret {secret} --contact alpha");
        let guards = ["log", "rules"].map(|name| format!("guard s/{name}/ --append --threshold 2 --of alpha,beta"));
        assert_eq!(remedies(&said), [&guards[0], &guards[1], &seal, "revoke default --all"]);

        create_accounts(&target);
        operate(&target, &guards[0]);
        operate(&target, &seal);
        operate(&target, "guard s/rules/ --append --threshold 1 --of alpha,beta");
        assert_eq!(remedies(&target.shell().fail(&copy, 4, "WouldLoseProtection")), [&guards[1]]);
        operate(&target, "guard s/rules/ --threshold 2 --of alpha,beta");
        assert_eq!(remedies(&target.shell().fail(&copy, 4, "PermissionDenied")), [&guards[1]]);
        operate(&target, &guards[1]);
        target.refuse(&import, "WouldLoseRecords");
        assert_eq!(target.succeed("range s/ --prefix")["revision"], 1);

        copy_and_close(&target, &copy);
        target.refuse("put s/log/1 unpaid", "PermissionDenied");
        assert!(!target.line("get s/deals/1").text().contains("confidential"));
        let name = format!("keys/{secret}.secret");
        fs::copy(source.client().join(&name), target.client().join(&name)).unwrap();
        assert_eq!(
            ["s/log/1", "s/deals/1"].map(|key| target.succeed(&format!("get {key}"))["value"].clone()),
            ["paid", "confidential"]
        );
    }

    // A running gateway reports its protection too, of which only that of the prefix counts.
    let target = Network::start(None);
    create_accounts(&target);
    let live = |prefix: &str| format!("import --endpoints {} --prefix {prefix} --overwrite --without-register", gateway.url);
    let said = target.shell().fail(&live("s/rules/"), 4, "WouldLoseProtection");
    assert_eq!(remedies(&said), ["guard s/rules/ --append --threshold 2 --of alpha,beta"]);
    operate(&target, remedies(&said)[0]);
    copy_and_close(&target, &live("s/rules/"));

    // A value that was added before the copy does not pass for the source's.
    operate(&target, "guard s/log/ --append --threshold 2 --of alpha,beta");
    target.succeed("put s/log/1 unpaid");
    assert_contains(target.shell().fail(&live("s/log/"), 4, "PermissionDenied"), "\"s/log/1\" has another value");

    // A sealed value needs a sealed range even if its source no longer has one, and a key stays permanent after its guard has gone.
    operate(&source, "unseal s/deals/");
    operate(&source, "unguard s/rules/");
    let deals = format!("import --snapshot {} --prefix s/deals/", path(&save_snapshot(&gateway, &source)));
    assert_contains(target.shell().fail(&deals, 4, "WouldLoseProtection"), "\"s/deals/1\", whose value is sealed");
    assert_eq!(target.succeed(&format!("{deals} --drop-protection"))["keys"], 1);
    let summary = target.succeed(&live("s/rules/ended"));
    assert_eq!([&summary["keys"], &summary["expired_keys"]], [1, 0]);
}

#[test]
#[ignore = "a long scenario"]
fn a_snapshot_holds_every_key_or_is_refused_and_its_keys_keep_needing_a_password() {
    let (source, target) = (Network::start(None), Network::start(None));
    let mut old = Gateway::start(&source, "net/client-0", &[]);
    ["s/tea", "wages"].into_iter().for_each(|key| drop(old.put(key, "1")));
    ["root", "till", "backup"].into_iter().for_each(|name| add_user(&old, name));
    old.call("auth/role/grant", json!({ "name": "till", "perm": { "key": base64("s/"), "range_end": base64("s0") } }));
    old.call("auth/role/grant", json!({ "name": "backup", "perm": { "key": "AA==", "range_end": "AA==" } }));
    old.call("auth/enable", json!({}));
    assert_eq!(old.error("maintenance/status", json!({ "pbftProtection": true })), "400 3 etcdserver: user name is empty");
    old.log_in("till", "till");
    assert_refuses_snapshot_and_hash(&old);

    // Only root may list the other users.
    let mut import = String::new();
    for (user, lists_users) in [("backup", false), ("root", true)] {
        old.log_in(user, user);
        let file = save_snapshot(&old, &source);
        let bytes = fs::read(&file).unwrap();
        assert_eq!(["wages", "authEnabled\x01", "root", "till"].map(|part| holds(&bytes, part)), [true, true, true, lists_users]);
        import = format!("import --snapshot {}", path(&file));
    }
    let live = format!("import --endpoints {} --user root:root --overwrite", old.url);
    let load = save_backup(&source);
    for copy in [&import, &live, &load] {
        assert_contains(target.shell().fail(copy, 4, "WouldLoseProtection"), "`etcdctl auth enable`");
    }
    assert_eq!(target.succeed("range --from-key")["revision"], 1);

    let mut new = Gateway::start(&target, "net/client-1", &[]);
    ["root", "till"].into_iter().for_each(|name| add_user(&new, name));
    new.call("auth/enable", json!({}));
    new.log_in("root", "root");
    assert_contains(target.shell().fail(&import, 4, "NotEmpty"), "\"till\" exists already");
    new.call("auth/user/delete", json!({ "name": "till" }));
    new.call("auth/role/delete", json!({ "role": "till" }));
    let summary = target.succeed(&import);
    assert_eq!(json!(["keys", "users", "keeps_revisions"].map(|name| &summary[name])), json!([2, 3, true]));
    assert_eq!(target.succeed(&live)["keys"], 2);
    new.call("kv/deleterange", json!({ "key": base64("wages") }));
    assert_eq!(target.succeed(&load), json!({ "ok": true, "loaded": 1, "already_there": 1 }));
    target.refuse("get wages", "PermissionDenied");

    // An account needs the right to read what any account may write, and what one has written.
    old.call("auth/disable", json!({}));
    old.token = None;
    create_accounts(&source);
    assert_refuses_snapshot_and_hash(&old);
    operate(&source, "grant alpha --read =wages");
    assert!(holds(&fs::read(save_snapshot(&old, &source)).unwrap(), "wages"));
    operate(&source, "grant beta --read-write beta/");
    assert_refuses_snapshot_and_hash(&old);
}

/// Imports the prefix `a`, and calls `write` after the import has fixed its revision. Returns the exit code and the document.
fn import_during(source: &Gateway, target: &mut Network, write: impl FnOnce()) -> (Option<i32>, Value) {
    let is_lookup = |line: &&str| line.contains(r#"{method="LeaseTimeToLive",code="Ok"}"#);
    let lookups = || source.get("/metrics").1.lines().find(is_lookup).map(str::to_owned);
    // The import reads its first page, looks up the source's only lease, and then waits for the target.
    target.kill_all();
    let before = lookups();
    let mut import = command();
    import.args(["import", "--endpoints", &source.url, "--prefix", "a", "--timeout", "60s", "-o", "json", "--home"]);
    let log = tempfile::NamedTempFile::new_in(target.folder()).unwrap().keep().unwrap().1;
    let mut import = Process::spawn(import.arg(target.client()), log).unwrap();
    eventually("the lookup", || (lookups() != before).then_some(()));
    write();
    (0..4).for_each(|replica| target.restart(replica));
    let code = import.wait().unwrap().code();
    // The log includes standard error.
    (code, import.log().lines().find_map(|line| serde_json::from_str(line).ok()).unwrap())
}

#[test]
#[ignore = "a long scenario"]
fn r30_an_import_fails_if_its_source_changes_the_keys_and_a_repetition_completes_it() {
    let (source, mut target) = (Network::start(None), Network::start(None));
    let old = Gateway::start(&source, "net/client-0", &[]);
    let delete = |key: &str| drop(old.call("kv/deleterange", json!({ "key": base64(key) })));
    let entries = |network: &Network| {
        let found = network.succeed("range a --prefix");
        json!(Vec::from_iter(found["kvs"].as_array().unwrap().iter().map(|entry| [&entry["key"], &entry["value"]])))
    };
    ["a1", "a2", "a3"].into_iter().for_each(|key| drop(old.put(key, "old")));
    old.call("lease/grant", json!({ "ID": 7, "TTL": 600 }));
    old.call("kv/put", json!({ "key": base64("a4"), "lease": 7 }));
    let (code, failure) = import_during(&old, &mut target, || drop(old.put("a1", "new")));
    assert_eq!((code, &failure["error"]["code"]), (Some(1), &json!("SourceChanged")));

    let (code, failure) = import_during(&old, &mut target, || drop(old.call("lease/revoke", json!({ "ID": 7 }))));
    assert_eq!((code, &failure["error"]["code"]), (Some(1), &json!("SourceChanged")));

    // Other keys may change, and leases may expire. The store then ends above the source's revision.
    old.call("lease/grant", json!({ "ID": 8, "TTL": 10 }));
    old.call("kv/put", json!({ "key": base64("a5"), "lease": 8 }));
    let (code, summary) = import_during(&old, &mut target, || {
        old.put("b", "outside");
        eventually("the expiry", || (source.line("get a5").code == 1).then_some(()));
    });
    let fields = ["is_resumed", "source_revision", "missed_revisions"].map(|name| &summary[name]);
    assert_eq!((code, json!(fields)), (Some(0), json!([true, 8, 2])), "{summary}");
    assert!(summary["revision"].as_u64() > Some(10), "{summary}");
    eventually("the expiry of the copy", || (target.line("get a5").code == 1).then_some(()));
    assert_eq!(entries(&target), entries(&source));

    // A store with other keys cannot resume, and must not keep a key that the source deletes before the repetition.
    old.call("lease/grant", json!({ "ID": 9, "TTL": 600 }));
    target.succeed("put other 1");
    target.succeed("del a --prefix");
    let (code, failure) = import_during(&old, &mut target, || delete("a2"));
    assert_eq!((code, &failure["error"]["code"]), (Some(1), &json!("SourceChanged")));
    delete("a3");
    target.succeed(&format!("import --endpoints {} --prefix a", old.url));
    assert_eq!(entries(&target), json!([["a1", "new"]]));
    assert_eq!(target.succeed("get other")["value"], "1");
}
