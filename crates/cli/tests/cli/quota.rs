//! Tests the quota, the service version of new clusters, and the reclaiming of disk space.

use crate::harness::{Network, assert_error, eventually, path, pbft, pbft_json};
use serde_json::{Value, json};
use std::fs;

const AS_OPERATOR: &str = "--home net/operator";

fn settings(document: &Value) -> Value {
    json!([document["service_version"], document["quota_bytes"]])
}

/// The codes of `pbft doctor`'s findings about the store.
fn store_findings(network: &Network, home: &str) -> Vec<Value> {
    let diagnosis = network.line(&format!("doctor --home net/{home} -o json")).json();
    let codes = diagnosis["findings"].as_array().unwrap().iter().map(|finding| finding["code"].clone());
    codes.filter(|code| code.as_str().unwrap().starts_with("Store")).collect()
}

#[test]
fn testnet_sets_the_version_and_the_quota() {
    let folder = tempfile::tempdir().unwrap();
    let testnet = |options: &str| {
        let output = folder.path().join(format!("net{options}"));
        let arguments: Vec<&str> = ["testnet", "--replicas", "4", "--output", path(&output)].into();
        let made = pbft(&[arguments, options.split_whitespace().collect()].concat());
        assert_eq!(output.exists(), made.code == 0);
        (made.code == 0).then(|| pbft_json(&["genesis", "show", path(&output.join("genesis.toml"))]).1).ok_or(made.code)
    };
    for (options, expected) in
        [("", json!([7, 2_u64 << 30])), ("--quota 64MiB", json!([7, 64 << 20])), ("--service null", json!([1, null]))]
    {
        let shown = testnet(options).unwrap();
        assert_eq!((settings(&shown), &shown["name"]), (expected, &json!("testnet")), "{options}");
    }
    for (options, expected) in [("--service kv", 4), ("--protocol-version 1", 1)] {
        assert_eq!(testnet(options).unwrap()["protocol_version"], expected, "{options}");
    }
    for options in
        ["--protocol-version 5", "--quota 1023", "--quota 2TiB", "--quota 5M", "--service-version 5", "--service null --quota 1MiB"]
    {
        assert_eq!(testnet(options), Err(2), "{options}");
    }
}

#[test]
fn the_ceremony_makes_the_newest_version_also_from_a_file_that_is_not_marked_as_a_draft() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| path(&folder.path().join(name)).to_owned();
    for id in 0..4 {
        fs::write(file("keys"), pbft(&["keygen", "--replica", "--output", &file(&format!("replica-{id}"))]).stdout).unwrap();
        assert_eq!(pbft(&["genesis", "add", &file("draft"), "replica", &file("keys")]).code, 0);
    }
    let draft = fs::read_to_string(file("draft")).unwrap().replace("name = \"cluster\"", "name = \"ledger\"");
    fs::write(file("draft"), &draft).unwrap();
    let finalise = |from: &str, to: &str, options: &[&str]| {
        pbft(&[&["genesis", "finalise", &file(from), &file(to), "--open", "-o", "json"], options].concat())
    };
    assert_eq!(settings(&finalise("draft", "default", &[]).json()), json!([7, 2_u64 << 30]));
    let small = finalise("draft", "small", &["--quota", "1MiB"]).json();
    assert_eq!((settings(&small), &small["name"]), (json!([7, 1 << 20]), &json!("ledger")));
    assert_eq!(finalise("small", "again", &[]).json(), small);

    fs::write(file("unmarked"), draft.split_once('\n').unwrap().1).unwrap();
    let former = pbft_json(&["genesis", "show", &file("unmarked")]).1;
    assert_eq!(settings(&former), json!([1, null]), "a name without a suffix");
    let founded = finalise("unmarked", "founded", &[]);
    assert_eq!((settings(&founded.json()), &founded.json()["protocol_version"]), (json!([7, 2_u64 << 30]), &json!(4)));
    assert!(founded.stderr.contains(former["cluster_id"].as_str().unwrap()), "{founded:?}");

    let name = format!("ledger (store 4, quota 4096) (protocol version 2), from state {}", "0".repeat(64));
    fs::write(file("successor"), draft.replace("ledger", &name)).unwrap();
    assert_eq!(finalise("successor", "kept", &[]).json(), pbft_json(&["genesis", "show", &file("successor")]).1);

    fs::write(file("custom"), draft.replace("\"kv\"", "\"counter\"")).unwrap();
    assert_eq!(settings(&finalise("custom", "counter", &[]).json()), json!([1, null]));
    let refused = finalise("custom", "refused", &["--quota", "1MiB"]);
    assert_error((refused.code, refused.json()), 2, "Usage");
}

#[test]
fn a_full_store_refuses_growth_until_keys_are_deleted_or_the_quota_is_raised() {
    let network = Network::start_with(None, &["--quota", "4KiB"]);
    // With a key of one byte, an entry takes 1,000 bytes of the quota.
    let put = |key: &str| format!("put {key} {}", "x".repeat(870));
    for key in ["a", "b", "c", "d"] {
        network.succeed(&put(key));
    }
    let refused = network.line(&put("e"));
    assert!(refused.code == 4 && refused.stderr.contains("the store is full"), "{refused:?}");
    network.refuse(&put("e"), "TooLarge");
    network.refuse(&format!("{} --prev-kv", put("e")), "NoSpace");
    // The writes were acknowledged without waiting for every replica.
    for home in ["client-0", "replica-0"] {
        eventually("doctor to find the store full", || (store_findings(&network, home) == ["StoreFull"]).then_some(()));
    }
    let page = eventually("the usage", || Some(network.metrics(0)).filter(|page| page.contains("\npbft_store_bytes 4000\n")));
    assert!(page.contains("\npbft_store_quota_bytes 4096\n"), "{page}");

    assert_eq!(network.line("get a").text().trim().len(), 870);
    network.succeed(&put("a"));
    network.succeed("delete a");
    network.succeed(&put("e"));

    network.succeed(&format!("change quota 8KiB {AS_OPERATOR}"));
    assert_eq!(settings(&network.succeed("member list")), json!([7, 8192]));
    network.succeed(&put("f"));

    // A quota below the usage deletes nothing, and still allows writes that free space.
    network.succeed("change quota 1KiB --proposal lower.toml");
    assert!(network.line("proposal show lower.toml").text().contains("Set the quota to 1 KiB (now 8 KiB)."));
    network.succeed(&format!("proposal sign lower.toml {AS_OPERATOR}"));
    network.succeed("proposal submit lower.toml");
    assert_eq!(network.line("put g 1").code, 4);
    network.succeed("put b short");
    assert_eq!(network.succeed("del c g")["deleted"], 4);
    network.succeed("put g 1");
}

#[test]
#[ignore = "a long scenario"]
fn backups_and_a_successor_keep_the_version_and_the_quota() {
    let mut network = Network::start_with_store(None, 1);
    network.succeed("put a 1");
    let raised = network.succeed(&format!("change version --service-version 2 {AS_OPERATOR}"));
    assert!(raised["warnings"].to_string().contains("a release that lacks these versions"), "{raised}");
    network.succeed(&format!("change quota 2KiB {AS_OPERATOR}"));
    network.succeed("put a 2");
    let lease = network.succeed("lease grant 600")["lease"].as_str().unwrap().to_owned();
    network.succeed(&format!("put held yes --lease {lease}"));
    network.succeed("status --wait-stable");
    network.kill_all();

    network.succeed("snapshot save net/replica-0 backup");
    network.succeed("snapshot verify backup --genesis net/genesis.toml");
    network.succeed("audit net/replica-0 net/replica-1 --genesis net/genesis.toml");
    let replicas = network.successor_replicas();
    network.succeed(&format!("recover backup net/replica-1 {replicas} --revision-margin 1000 --output successor {AS_OPERATOR}"));
    assert_eq!(settings(&network.succeed("genesis show successor/genesis.toml")), json!([2, 2048]));

    network.start_successor();
    assert_eq!(network.line("get a").text().trim(), "2");
    network.refuse("get a --rev 2", "Compacted");
    assert_eq!(network.succeed("put b 1")["revision"], 1005);
    assert_eq!(network.line(&format!("put c {}", "x".repeat(2048))).code, 4);
    network.succeed(&format!("lease revoke {lease}"));
    network.succeed("delete a");

    network.refuse("snapshot load backup --genesis net/genesis.toml", "WouldLoseKeys");
    let loaded = network.succeed("snapshot load backup --genesis net/genesis.toml --without-leased-keys");
    assert_eq!(loaded, json!({ "ok": true, "loaded": 1, "already_there": 0, "leased": 1 }));
    assert_eq!((network.line("get a").text().trim(), network.line("get held").code), ("2", 1));
}

/// The sizes of a replica's files with this extension.
fn file_sizes(network: &Network, replica: usize, extension: &str) -> Vec<u64> {
    let files = fs::read_dir(network.home(replica).join("data")).unwrap().map(|entry| entry.unwrap().path());
    let files = files.filter(|file| file.extension().is_some_and(|found| found == extension));
    files.filter_map(|file| Some(file.metadata().ok()?.len())).collect()
}

#[test]
#[ignore = "a long scenario"]
fn compacted_data_leaves_the_snapshots_of_version_2_without_further_writes() {
    let mut network = Network::start_with_store(None, 2);
    network.restart_with_short_journals();
    for number in 0..8 {
        let key = format!("large/{number}");
        assert_eq!(network.json_with_input(&["put", &key, "-", "--timeout", "60s"], &[b'x'; 500_000]).0, 0);
    }
    let snapshot_bytes = |network: &Network, replica| file_sizes(network, replica, "bin").iter().sum::<u64>();
    // Depending on when checkpoints fall, the last 2 MiB may be only in the journal.
    eventually("large snapshots", || (0..4).all(|replica| snapshot_bytes(&network, replica) > 1_000_000).then_some(()));

    // This replica learns of the deletion only after a restart.
    network.kill(3);
    let revision = network.succeed("del large/ --prefix")["revision"].clone();
    network.succeed(&format!("compact {revision}"));
    network.restart(3);
    for replica in 0..4 {
        let is_small = || snapshot_bytes(&network, replica) < 500_000 && file_sizes(&network, replica, "log").len() == 1;
        eventually(&format!("replica {replica} to free its disk"), || is_small().then_some(()));
    }
    network.kill_all();
    network.restart_all();
    assert_eq!(network.succeed("put after 1")["revision"], revision.as_u64().unwrap() + 1);
}
