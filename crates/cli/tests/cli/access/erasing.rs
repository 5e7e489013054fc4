//! Tests `pbft purge`, and what `pbft secret reseal` does to quotas and to old values (R38, R39).

use super::{AS_BETA, AS_OPERATOR, create_accounts, with_accounts};
use crate::epochs::{new_replica, wait_for_epoch};
use crate::harness::{Network, assert_contains};
use serde_json::{Value, json};
use std::fs;

const AS_ALPHA: &str = "--home net/client-0";

/// Whether a new backup of a replica holds a text.
fn is_backed_up(network: &Network, replica: usize, text: &str) -> bool {
    let file = network.folder().join("backup.bin");
    network.succeed(&format!("snapshot save net/replica-{replica} backup.bin"));
    let bytes = fs::read(&file).unwrap();
    fs::remove_file(file).unwrap();
    String::from_utf8_lossy(&bytes).contains(text)
}

fn put_all(network: &Network, home: &str, entries: impl Iterator<Item = (String, String)>) {
    let puts: Vec<Value> = entries.map(|(key, value)| json!({ "op": "put", "key": key, "value": value })).collect();
    network.shell().write("txn.json", json!({ "success": puts }).to_string());
    network.succeed(&format!("txn txn.json --timeout 60s {home}"));
}

/// Seals `shared/s/` with a new secret, and returns its ID.
fn seal(network: &Network) -> String {
    let secret = network.succeed("secret create")["secret"].as_str().unwrap().to_owned();
    network.succeed(&format!("account seal shared/s/ --secret {secret} --contact alpha {AS_OPERATOR}"));
    secret
}

/// The bytes that alpha and beta use.
fn used_bytes(network: &Network) -> [u64; 2] {
    let accounts = network.succeed("account list")["accounts"].clone();
    let used = |account: &Value| account.get("usage").unwrap_or(account)["used_bytes"].as_u64().unwrap();
    [used(&accounts[1]), used(&accounts[2])]
}

/// The counts of a range's values, as `pbft secret list` prints them.
fn census(current: u64, older_secrets: Value, plain: u64) -> Value {
    json!({ "current": current, "older_format": 0, "older_secrets": older_secrets, "further_secrets": 0, "plain": plain })
}

/// Beta writes 20 values of 1,000 bytes, which count for 1,150 each.
fn write_as_beta(network: &Network) {
    put_all(network, AS_BETA, (10..30).map(|number| (format!("shared/s/{number}"), "hidden-val".repeat(100))));
}

#[test]
#[ignore = "a long scenario"]
fn r39_no_new_backup_holds_a_purged_value_in_a_small_store_or_a_large_one() {
    let mut network = with_accounts(None);
    let shell = network.shell();
    let first = network.succeed("put alpha/gone/1 hidden-1")["revision"].clone();
    network.succeed("put alpha/kept other-1");
    network.succeed("put alpha/kept other-2");
    // The replicas keep this result, with the deleted value in it.
    network.succeed("del alpha/gone/1 --prev-kv");
    network.succeed("status --wait-stable");
    assert!(is_backed_up(&network, 0, "hidden-"));

    shell.fail(&format!("purge alpha/gone/ {AS_BETA}"), 4, "PermissionDenied");
    let purged = network.succeed("purge alpha/gone/ --timeout 60s");
    assert_eq!([&purged["erased_versions"], &purged["unconfirmed_replicas"]], [&json!(1), &json!([])]);
    assert_eq!([0, 3].map(|replica| is_backed_up(&network, replica, "hidden-")), [false, false]);
    shell.fail(&format!("get alpha/gone/1 --rev {first}"), 4, "Compacted");
    shell.fail(&format!("watch alpha/gone/1 --rev {first}"), 4, "Compacted");
    assert_contains(network.line("history alpha/gone/1").text(), &format!("revision {first}: put a purged value by "));
    assert_eq!(network.succeed("history alpha/kept")["versions"][1]["kv"]["value"], "other-1");

    // Long keys fill several runs of the index, and each of the large values gets a chunk of its own.
    for round in 0..16 {
        let kept = (0..125).map(|number| (format!("alpha/kept/{round}/{number:04000}"), "other".to_owned()));
        let small = (0..10).map(|number| (format!("alpha/gone/{round}/{number}"), "hidden-".repeat(number * 10 + 1)));
        put_all(&network, AS_ALPHA, kept.chain(small));
        put_all(&network, AS_ALPHA, [(format!("alpha/gone/{round}"), "hidden-".repeat(60_000))].into_iter());
    }
    network.succeed("del alpha/gone/1 --prefix");
    network.succeed(&format!("account grant alpha --compact {AS_OPERATOR}"));
    let revision = network.succeed("put alpha/gone/0 current")["revision"].clone();
    network.succeed(&format!("compact {revision}"));
    network.succeed("del alpha/gone/ --prefix");

    network.kill(3);
    let purged = network.line("purge alpha/gone/ --timeout 60s");
    assert_eq!(purged.code, 0, "{purged:?}");
    assert_contains(purged.text(), "replica 3 has not confirmed it");
    assert_eq!(["hidden-", "alpha/kept/0/"].map(|text| is_backed_up(&network, 1, text)), [false, true]);
    assert_eq!(network.succeed("get alpha/kept/ --prefix --count-only")["count"], 2000);
}

#[test]
#[ignore = "a long scenario"]
fn r39_a_purge_counts_the_replicas_of_the_newest_epoch() {
    let mut network = Network::start(None);
    network.succeed("put gone/1 hidden-1");
    let address = new_replica(&network, "fifth");
    network.succeed(&format!("member add fifth.toml --address {address} {AS_OPERATOR}"));
    let fifth = network.start_home("fifth");
    wait_for_epoch(&network, 1, 5);
    network.succeed("del gone/1");
    network.kill(fifth);

    // This home knows only the four replicas of the genesis.
    let purged = network.succeed("purge gone/ --timeout 60s --home net/client-1");
    assert_eq!([&purged["erased_versions"], &purged["unconfirmed_replicas"]], [&json!(1), &json!([4])]);
    assert!(!is_backed_up(&network, 0, "hidden-"));

    network.succeed(&format!("member remove 4 --timeout 60s {AS_OPERATOR}"));
    wait_for_epoch(&network, 2, 4);
    network.succeed("put gone/2 hidden-2");
    network.succeed("del gone/2");
    let purged = network.succeed("purge gone/ --timeout 60s --home net/client-1");
    assert_eq!([&purged["erased_versions"], &purged["unconfirmed_replicas"]], [&json!(1), &json!([])]);
    assert!(!is_backed_up(&network, 0, "hidden-"));
}

#[test]
#[ignore = "a long scenario"]
fn r38_resealing_leaves_each_account_its_own_bytes_and_no_old_value() {
    let network = with_accounts(None);
    let shell = network.shell();
    write_as_beta(&network);
    network.succeed("put shared/open other-1");
    network.succeed("put shared/open other-2");
    let first_secret = seal(&network);
    let counts = || network.succeed("secret list")["sealed"][0]["values"].clone();
    assert_eq!(counts(), census(0, json!({}), 20));
    assert_eq!(network.succeed(&format!("secret list {AS_OPERATOR}"))["sealed"][0]["values"], Value::Null);

    let [alpha, beta] = used_bytes(&network);
    network.succeed(&format!("account quota alpha 2KiB {AS_OPERATOR}"));
    network.succeed(&format!("account quota beta 24KiB {AS_OPERATOR}"));
    let refusal = shell.fail("secret reseal shared/s/", 4, "NoSpace");
    assert_contains(refusal, "would add 2160 bytes to the account beta, which uses 23000 of its quota of 24576 bytes");
    assert_eq!(used_bytes(&network), [alpha, beta]);

    network.succeed(&format!("account quota beta 32KiB {AS_OPERATOR}"));
    let resealed = network.succeed("secret reseal shared/s/ --timeout 60s");
    assert_eq!([&resealed["rewritten"], &resealed["purged"]["erased_versions"]], [20, 20]);
    assert_eq!(used_bytes(&network), [alpha, beta + 2160]);
    assert!(!is_backed_up(&network, 2, "hidden-"));
    shell.fail(&format!("get shared/s/10 --rev 2 {AS_BETA}"), 4, "Compacted");
    shell.fail(&format!("watch shared/s/ --prefix --prev-kv --rev 3 {AS_BETA}"), 4, "Compacted");
    let versions = network.succeed("history shared/s/10")["versions"].clone();
    assert_eq!([&versions[1]["author"]["account"], &versions[1]["kv"]["value"]], [&json!("beta"), &Value::Null]);
    assert_eq!(network.succeed("get shared/open --rev 3")["value"], "other-1");

    seal(&network);
    assert_eq!(counts(), census(0, json!({ first_secret.clone(): 20 }), 0));
    assert_contains(network.line("secret list").text(), &format!("20 value(s) need the older secret {first_secret}"));
    assert_eq!(network.succeed("secret reseal shared/s/ --timeout 60s")["purged"]["erased_versions"], 20);
    assert_eq!((counts(), used_bytes(&network)), (census(20, json!({}), 0), [alpha, beta + 2160]));
}

#[test]
#[ignore = "a long scenario"]
fn r38_under_store_version_5_resealing_spares_the_quota_and_reports_the_old_values() {
    let network = Network::start_with_store(None, 5);
    create_accounts(&network);
    write_as_beta(&network);
    seal(&network);
    network.succeed(&format!("account quota alpha 24KiB {AS_OPERATOR}"));
    let refusal = network.shell().fail("secret reseal shared/s/", 4, "NoSpace");
    assert_contains(refusal, "would add 25160 bytes to the account alpha, which uses 0 of its quota of 24576 bytes");
    assert_eq!(used_bytes(&network), [0, 23_000]);

    network.succeed(&format!("account quota alpha 64KiB {AS_OPERATOR}"));
    let resealed = network.line("secret reseal shared/s/");
    assert_eq!((resealed.code, used_bytes(&network)), (1, [25_160, 0]));
    assert_contains(resealed.stderr, "the store may still hold the old values: this cluster's store version cannot erase");
    network.shell().fail("purge shared/s/", 1, "NotPurged");

    network.succeed(&format!("change version --service-version 6 {AS_OPERATOR}"));
    assert_eq!(network.succeed("secret reseal shared/s/ --timeout 60s")["rewritten"], 20);
    assert!(!is_backed_up(&network, 0, "hidden-"));
}

#[test]
#[ignore = "a long scenario"]
fn r39_one_writer_purges_no_guarded_value_and_a_purge_follows_changed_parameters() {
    let network = with_accounts(None);
    let shell = network.shell();
    for arguments in [["", "--prefix"], ["shared/", ""], ["", "shared/"]] {
        let refused = network.pbft(&[&["purge"][..], &arguments].concat());
        assert_eq!(refused.code, 2, "{refused:?}");
        assert_contains(&refused.stderr, "--allow-empty-key");
    }
    for (key, value) in [("guarded", "evidence"), ("guarded", ""), ("open", "hidden-val")] {
        put_all(&network, AS_ALPHA, [(format!("shared/s/{key}"), value.to_owned())].into_iter());
    }
    network.succeed(&format!("account guard =shared/s/guarded --threshold 2 --of alpha,beta {AS_OPERATOR}"));
    seal(&network);
    network.succeed(&format!("change parameters checkpoint_interval=100 {AS_OPERATOR}"));

    shell.fail("purge shared/s/", 4, "PermissionDenied");
    let resealed = network.line("secret reseal shared/s/ --timeout 60s");
    assert_eq!(resealed.code, 1);
    assert_contains(resealed.stderr, "only an account that may compact");
    shell.fail("get shared/s/open --rev 4", 4, "Compacted");
    assert_eq!(network.succeed("get shared/s/guarded --rev 2")["value"], "evidence");

    network.succeed(&format!("account grant alpha --compact {AS_OPERATOR}"));
    let purged = network.succeed("secret reseal shared/s/ --timeout 60s")["purged"].clone();
    assert_eq!((&purged["erased_versions"], purged["checkpoint"].as_u64().unwrap() % 100), (&json!(1), 0));
    network.succeed(&format!("account revoke alpha --compact {AS_OPERATOR}"));
    assert_eq!(network.succeed("secret reseal shared/s/ --timeout 60s")["purged"]["erased_versions"], 0);
}

#[test]
fn r39_a_name_selects_one_key_and_a_prefix_needs_its_slash_or_the_option() {
    let network = Network::start(None);
    let shell = network.shell();
    let keys = ["user/4", "user/42", "dir/", "dir/file", "a..z", "team/1", "=user/42"];
    for value in ["old", "new"] {
        put_all(&network, AS_ALPHA, keys.into_iter().map(|key| (key.to_owned(), value.to_owned())));
    }
    let erased = |words: &str| network.succeed(&format!("purge {words} --timeout 60s"))["erased_versions"].clone();
    let readable = || keys.into_iter().filter(|key| network.line(&format!("get {key} --rev 2")).code == 0).collect::<Vec<_>>();

    assert_contains(shell.fail("purge user --timeout 60s", 1, "NotPurged"), "add --prefix");
    shell.fail("purge dir/", 2, "Ambiguous");
    shell.fail("purge b..y --timeout 60s", 1, "NotPurged");
    shell.fail("purge y b", 2, "Usage");
    assert_eq!(readable(), keys);
    assert_eq!(["user/4", "dir/ --exact", "team/", "a..z", "=user/42"].map(erased), [1; 5]);
    assert_eq!(readable(), ["user/42", "dir/file"]);
    assert_eq!(["user/4", "user/4 --prefix", "b y"].map(erased), [0, 1, 1]);

    let secret = network.succeed("secret create")["secret"].as_str().unwrap().to_owned();
    for command in [
        "account create shop --read",
        "account grant default --write",
        "account revoke default --read-write",
        "account guard --threshold 1 --of default",
        "account unguard",
        &format!("account seal --secret {secret} --contact shop"),
        "account unseal",
        "secret reseal",
        "secret lift",
    ] {
        assert_contains(shell.fail(&format!("{command} user/4 {AS_OPERATOR}"), 2, "Usage"), "could be a key or a prefix");
    }
}

#[test]
#[ignore = "a long scenario"]
fn r39_a_client_that_may_not_read_a_name_purges_a_prefix_only_with_the_option() {
    let network = with_accounts(None);
    network.succeed(&format!("account grant beta --write alpha/ {AS_OPERATOR}"));
    for value in ["old", "new"] {
        put_all(&network, AS_ALPHA, ["alpha/logs/", "alpha/logs/1"].into_iter().map(|key| (key.to_owned(), value.to_owned())));
    }
    assert_contains(network.shell().fail(&format!("purge alpha/logs/ {AS_BETA}"), 4, "PermissionDenied"), "add --prefix");
    assert_eq!(network.succeed("history alpha/logs/1")["versions"][1]["kv"]["value"], "old");
    assert_eq!(network.succeed(&format!("purge alpha/logs/ --prefix --timeout 60s {AS_BETA}"))["erased_versions"], 2);
}
