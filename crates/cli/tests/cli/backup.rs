//! Tests `pbft snapshot` and `pbft audit` on the homes of real replicas.

use crate::harness::{Network, assert_contains, assert_error, eventually, path, pbft, pbft_json};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn a_backup_of_a_running_replica_verifies_and_is_restored_into_another() {
    let mut network = Network::start(None);
    // Copy a home before any request is ordered, to get a valid journal that is out of date.
    let behind = network.folder().join("behind");
    copy(&network.home(3), &behind);
    for key in ["a", "b", "c"] {
        assert_eq!(network.json(&["put", key, "1"]).0, 0);
    }
    assert_eq!(network.json(&["status", "--wait-stable", "--timeout", "60s"]).0, 0);

    let file = network.folder().join("backup.snapshot");
    let (home, genesis) = (network.home(0), network.genesis());
    let (code, saved) = pbft_json(&["snapshot", "save", path(&home), path(&file)]);
    assert_eq!((code, &saved["ok"]), (0, &json!(true)), "{saved}");
    let sequence = saved["sequence"].as_u64().unwrap();
    assert!(sequence > 0);
    let verify = |file: &Path, genesis: &Path| pbft_json(&["snapshot", "verify", path(file), "--genesis", path(genesis)]);
    let (code, valid) = verify(&file, &genesis);
    assert_eq!((code, &valid["sequence"], &valid["state_root"]), (0, &saved["sequence"], &saved["state_root"]));
    assert_eq!(valid["signers"].as_array().unwrap().len(), 3);

    assert_error(pbft_json(&["snapshot", "restore", path(&file), "--home", path(&home)]), 6, "Locked");

    network.kill_all();
    let (code, stopped) = pbft_json(&["snapshot", "save", path(&home), path(&file)]);
    assert_eq!((code, &stopped["state_root"]), (0, &saved["state_root"]), "a stopped replica gives the same state");
    assert_eq!(stopped["current"], false);
    let text = pbft(&["snapshot", "save", path(&home), path(&file)]);
    assert!(text.text().contains(&format!("up to sequence number {}", stopped["last_sequence"])), "{text:?}");
    assert!(text.stderr.contains("cannot confirm that the backup is current: the replica is not running"), "{text:?}");

    let restore = |home: &Path| pbft_json(&["snapshot", "restore", path(&file), "--home", path(home)]);
    let (code, restored) = restore(&behind);
    assert_eq!((code, &restored["learner"], &restored["sequence"]), (0, &json!(false), &json!(sequence)), "{restored}");
    let (code, again) = restore(&behind);
    assert_eq!((code, &again["error"]["code"]), (1, &json!("NotNewer")));
    let (code, resaved) = pbft_json(&["snapshot", "save", path(&behind), path(&network.folder().join("second.snapshot"))]);
    assert_eq!((code, &resaved["state_root"]), (0, &saved["state_root"]), "a restored state can be saved again");

    let data = behind.join("data");
    fs::remove_dir_all(&data).unwrap();
    fs::create_dir(&data).unwrap();
    let (code, empty) = pbft_json(&["snapshot", "save", path(&behind), path(&file)]);
    assert_eq!((code, &empty["error"]["code"]), (3, &json!("Empty")));
    assert!(empty["error"]["message"].as_str().unwrap().starts_with(path(&data)), "{empty}");
    let (code, restored) = restore(&behind);
    assert_eq!((code, &restored["learner"]), (0, &json!(true)), "a replica without a journal must not vote: {restored}");

    let other = network.folder().join("other");
    assert_eq!(pbft(&["testnet", "--replicas", "4", "--clients", "1", "--output", path(&other)]).code, 0);
    assert_error(verify(&file, &other.join("genesis.toml")), 3, "Foreign");
    assert_eq!(restore(&other.join("replica-3")).0, 3);

    let mut bytes = fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&file, bytes).unwrap();
    let (code, damaged) = verify(&file, &genesis);
    assert_eq!(code, 1);
    let message = damaged["error"]["message"].as_str().unwrap();
    assert!(message.contains("backup.snapshot, offset"), "{message}");
    assert_eq!(verify(&network.folder().join("none"), &genesis).0, 6);
}

/// Disaster recovery: more than f replicas are lost, and only a backup remains.
#[test]
#[ignore = "a long scenario"]
fn a_backup_is_loaded_into_a_new_cluster_without_overwriting_keys() {
    let mut lost = Network::start(None);
    for (key, value) in [("a", "0"), ("b", "2"), ("deleted", "4")] {
        assert_eq!(lost.json(&["put", key, value]).0, 0);
    }
    assert_eq!(lost.json(&["status", "--wait-stable", "--timeout", "60s"]).0, 0);
    // These follow the stable checkpoint. The last is refused, and replaying it must not make it succeed.
    let too_long = "k".repeat(4097);
    for (write, code) in
        [(&["put", "a", "1"][..], 0), (&["delete", "deleted"], 0), (&["put", "c", "3"], 0), (&["put", &too_long, "5"], 4)]
    {
        assert_eq!(lost.json(write).0, code);
    }
    let file = lost.folder().join("backup.snapshot");
    let save = || pbft(&["snapshot", "save", path(&lost.home(2)), path(&file), "-o", "json"]);
    let saved = eventually("a backup that is current", || Some(save()).filter(|saved| saved.json()["current"] == true));
    assert_eq!((saved.code, saved.stderr.as_str()), (0, ""));
    lost.kill_all();

    // A replica that lost its disk gets the whole backup without any peer.
    let (home, again) = (lost.home(3), lost.folder().join("again.snapshot"));
    fs::remove_dir_all(home.join("data")).unwrap();
    assert_eq!(pbft(&["snapshot", "restore", path(&file), "--home", path(&home)]).code, 0);
    pbft_node::rejoin(&pbft_node::Home::load(&home).unwrap()).unwrap();
    assert_eq!(pbft_json(&["snapshot", "save", path(&home), path(&again)]).1["last_sequence"], saved.json()["last_sequence"]);

    let new = Network::start(None);
    assert_eq!(new.json(&["put", "b", "newer"]).0, 0);
    let load = |genesis: &Path| new.json(&["snapshot", "load", path(&file), "--genesis", path(genesis)]);
    assert_eq!(load(&new.genesis()).1["error"]["code"], "Foreign", "a backup only verifies with its own cluster's genesis");
    let (code, loaded) = load(&lost.genesis());
    assert_eq!((code, loaded), (0, json!({"ok": true, "loaded": 2, "already_there": 1})));
    let (code, again) = load(&lost.genesis());
    assert_eq!((code, again), (0, json!({"ok": true, "loaded": 0, "already_there": 3})));
    let (_, found) = new.json(&["range", "--from-key"]);
    let values = found["kvs"].as_array().unwrap().iter().map(|entry| [entry["key"].clone(), entry["value"].clone()]);
    assert_eq!(values.collect::<Vec<_>>(), [["a", "1"], ["b", "newer"], ["c", "3"]].map(|pair| pair.map(Value::from)));
}

#[test]
#[ignore = "a long scenario"]
fn r17_an_audit_of_honest_journals_accuses_only_the_liar() {
    let mut network = Network::start(Some("equivocate"));
    assert_eq!(network.json(&["put", "a", "1", "--timeout", "30s"]).0, 0);
    network.wait_until_all_hold_the_evidence();
    let genesis = network.genesis();
    let homes: Vec<PathBuf> = (1..4).map(|replica| network.home(replica)).collect();
    let audit = |homes: &[&Path], more: &[&str]| {
        let homes: Vec<&str> = homes.iter().map(|home| path(home)).collect();
        pbft_json(&[&["audit", "--genesis", path(&genesis)], &homes[..], more].concat())
    };
    let (code, running) = audit(&[&homes[0]], &[]);
    assert_eq!((code, &running["error"]["code"]), (6, &json!("Locked")), "a running replica's journal is not read");
    network.kill_all();
    let proofs = network.folder().join("proofs");
    let all: Vec<&Path> = homes.iter().map(PathBuf::as_path).collect();
    let (code, found) = audit(&all, &["--output", path(&proofs)]);
    assert_eq!((code, &found["ok"]), (1, &json!(false)), "{found}");
    assert_eq!(found["diverged"], json!([]));
    assert_eq!(found["journals"].as_array().unwrap().len(), 3);
    assert_eq!(found["journals"][0]["replica"], 1);
    let lies = found["lies"].as_array().unwrap();
    assert!(lies.iter().any(|lie| lie["kind"] == "two_pre_prepares"), "{found}");
    for lie in lies {
        assert_eq!(lie["accused"], 0, "{lie}");
        let file = lie["file"].as_str().unwrap();
        let (code, verdict) = pbft_json(&["evidence", "verify", file, "--genesis", path(&genesis)]);
        assert_eq!((code, &verdict["accused"], &verdict["kind"]), (0, &json!(0), &lie["kind"]), "{verdict}");
    }
    // A damaged journal does not stop the audit. The damaged frame is not the last one, so it is not a torn tail.
    let journal = homes[2].join("data/journal-00000001.log");
    let mut bytes = fs::read(&journal).unwrap();
    bytes[700] ^= 1;
    fs::write(&journal, bytes).unwrap();
    let (code, found) = audit(&all, &[]);
    assert_eq!(code, 1, "{found}");
    assert!(found["lies"].as_array().unwrap().iter().any(|lie| lie["kind"] == "two_pre_prepares"), "{found}");
    let damage = found["journals"][2]["damage"].as_str().unwrap();
    assert!(damage.contains("journal-00000001.log, offset"), "{damage}");
    assert_eq!((&found["journals"][0]["damage"], &found["journals"][1]["damage"]), (&Value::Null, &Value::Null));
    // Neither does a missing journal, or one from another cluster.
    let other = network.folder().join("other");
    assert_eq!(pbft(&["testnet", "--replicas", "4", "--clients", "1", "--output", path(&other)]).code, 0);
    let (foreign, empty) = (other.join("replica-0"), network.folder().join("empty"));
    fs::create_dir(&empty).unwrap();
    let (code, found) = audit(&[&foreign, &empty, &homes[0], &homes[1]], &[]);
    assert_eq!(code, 1, "{found}");
    assert!(found["lies"].as_array().unwrap().iter().any(|lie| lie["kind"] == "two_pre_prepares"), "{found}");
    let damage = |journal: usize| found["journals"][journal]["damage"].as_str().unwrap();
    assert!(damage(0).contains("another cluster"), "{found}");
    assert!(!damage(1).is_empty(), "{found}");
    let (code, found) = audit(&[&homes[2]], &[]);
    assert!(code == 6 || !found["lies"].as_array().unwrap().is_empty(), "a damaged journal must not pass: {found}");
    let (code, _) = audit(&[Path::new("no-such-directory")], &[]);
    assert_eq!(code, 6);
}

#[test]
fn r17_an_audit_of_an_honest_cluster_accuses_nobody() {
    let mut network = Network::start(None);
    assert_eq!(network.json(&["put", "a", "1"]).0, 0);
    assert_eq!(network.json(&["status", "--wait-stable", "--timeout", "60s"]).0, 0);
    network.kill_all();
    let genesis = network.genesis();
    // The audit accepts both a home and a data directory.
    let (first, second) = (network.home(0), network.home(1).join("data"));
    let (code, found) = pbft_json(&["audit", path(&first), path(&second), "--genesis", path(&genesis)]);
    assert_eq!((code, &found["ok"], &found["lies"]), (0, &json!(true), &json!([])), "{found}");
    assert!(found["statements"].as_u64().unwrap() > 10);
}

#[test]
#[ignore = "a long scenario"]
fn a_save_replaces_only_an_older_backup_of_its_cluster_and_fails_unless_it_is_current() {
    let mut network = Network::start(None);
    let shell = network.shell();
    shell.succeed("put order 1");
    shell.succeed("status --wait-stable");
    network.kill(3);
    shell.succeed("put order 2");
    shell.succeed("testnet --replicas 4 --output other");
    for place in ["file", "directory/"] {
        let older = shell.succeed(&format!("snapshot save net/replica-3 {place}"))["last_sequence"].as_u64();
        let newer = shell.succeed(&format!("snapshot save net/replica-0 {place}"))["last_sequence"].as_u64();
        assert!(older < newer);
        shell.fail(&format!("snapshot save net/replica-3 {place}"), 1, "NotNewer");
        assert_contains(shell.fail(&format!("snapshot save other/replica-0 {place}"), 6, "Exists"), "another cluster");
        assert_eq!(shell.succeed(&format!("snapshot verify {place} --genesis net/genesis.toml"))["last_sequence"].as_u64(), newer);
    }

    let elsewhere = network.shell().read("net/replica-1/config.toml").parse::<toml::Table>().unwrap()["listen"].clone();
    let unconfirmed =
        shell.line(&format!("snapshot save net/replica-0 unconfirmed --http {} -o json", elsewhere.as_str().unwrap()));
    assert_eq!((unconfirmed.code, &unconfirmed.json()["current"]), (1, &json!(false)), "{unconfirmed:?}");
    shell.succeed("snapshot verify unconfirmed --genesis net/genesis.toml");
}
