//! Tests a store whose state is in chunk files: damage, catching up, backups, recovery and the migration to it.

use crate::background::Background;
use crate::harness::{Network, eventually};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const VALUE_BYTES: usize = 400_000;

/// A value is split between two keys, so that it shares its segment with others. Each differs from all others, so no two chunks are equal.
fn halves(number: u8) -> [(String, Vec<u8>); 2] {
    ["large", "large-rest"].map(|prefix| (format!("{prefix}/{number}"), vec![b'0' + number; VALUE_BYTES / 2]))
}

fn write(network: &Network, numbers: Range<u8>) {
    for (key, half) in numbers.flat_map(halves) {
        assert_eq!(network.json_with_input(&["put", &key, "-", "--timeout", "60s"], &half).0, 0);
    }
}

fn assert_values(network: &Network, numbers: Range<u8>) {
    for (key, half) in numbers.flat_map(halves) {
        let read = network.line(&format!("get {key}"));
        assert!(read.stdout.trim_ascii_end() == half, "{key}: {}", read.stderr);
    }
}

/// The chunk files of about a megabyte in a data or backup directory, each with its inode, which changes if it is written again.
fn segments(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let files = fs::read_dir(directory.join("chunks")).into_iter().flatten().map(|entry| entry.unwrap().path());
    let segment = |file: PathBuf| {
        let metadata = file.metadata().ok().filter(|metadata| metadata.len() > 1 << 20)?;
        (file.extension()? == "bin").then_some((file, metadata.ino()))
    };
    files.filter_map(segment).collect()
}

/// The snapshots in a data directory, oldest first.
fn snapshots(data: &Path) -> Vec<String> {
    let files = fs::read_dir(data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = files.filter(|name| name.starts_with("snapshot-") && name.ends_with(".bin")).collect();
    names.sort();
    names
}

fn metric(network: &Network, replica: usize, name: &str) -> Option<u64> {
    network.metrics(replica).lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// Waits until each running replica has saved the keys below `count`. Three values fill a segment.
fn wait_until_saved(network: &Network, replicas: Range<usize>, count: u8) {
    for replica in replicas {
        let is_saved = || {
            let is_compacted = metric(network, replica, "pbft_journal_bytes").is_some_and(|bytes| bytes < 2 * VALUE_BYTES as u64);
            is_compacted && segments(&network.home(replica).join("data")).len() >= usize::from(count / 3)
        };
        eventually(&format!("replica {replica} to save its state"), || is_saved().then_some(()));
    }
}

/// A cluster whose replicas have saved the keys below `count`, and have dropped their batches.
fn filled(count: u8) -> Network {
    let mut network = Network::start(None);
    network.restart_with_short_journals();
    write(&network, 0..count);
    wait_until_saved(&network, 0..4, count);
    network
}

fn flip_a_bit(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[500_000] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
#[ignore = "a long scenario"]
fn r14_a_replica_finds_a_damaged_and_a_missing_file_by_itself_and_fetches_little_else() {
    let mut network = filled(18);
    let data = network.home(2).join("data");
    let before = segments(&data);
    let [flipped, removed] = [0, 1].map(|index| before.keys().nth(index).unwrap());
    let intact = fs::read(flipped).unwrap();

    flip_a_bit(flipped);
    eventually("the damage to be found", || metric(&network, 2, "pbft_chunks_damaged_total").filter(|count| *count == 1));
    eventually("the file to be repaired", || fs::read(flipped).is_ok_and(|bytes| bytes == intact).then_some(()));
    fs::remove_file(removed).unwrap();
    eventually("the loss to be found", || metric(&network, 2, "pbft_chunks_damaged_total").filter(|count| *count == 2));
    eventually("the file to be fetched", || removed.exists().then_some(()));

    // No write succeeds now without its vote.
    network.kill(3);
    network.succeed("put after 1");
    assert_values(&network, 0..18);
    let after = segments(&data);
    assert!(before.iter().skip(2).all(|(file, inode)| after[file] == *inode), "{before:?} {after:?}");
    assert!(metric(&network, 2, "pbft_state_fetched_bytes_total").unwrap() < 2 << 20);
}

#[test]
#[ignore = "a long scenario"]
fn r14_a_replica_that_was_away_fetches_only_the_values_that_it_missed() {
    let mut network = filled(9);
    network.kill(3);
    write(&network, 9..12);
    wait_until_saved(&network, 0..3, 12);
    // The peers forget the batches that they kept in memory, so replica 3 must fetch a state.
    network.kill_all();
    network.restart_all();
    let fetched = eventually("the transfer", || metric(&network, 3, "pbft_state_fetched_bytes_total").filter(|bytes| *bytes > 0));
    assert_eq!(fetched / VALUE_BYTES as u64, 3);
    network.kill(2);
    assert_values(&network, 0..12);
}

#[test]
#[ignore = "a long scenario"]
fn r14_a_running_replica_replaces_its_damaged_snapshots_and_keeps_its_chunk_files() {
    let mut network = filled(9);
    let data = network.home(2).join("data");
    let before = segments(&data);
    // Repeated, because the replica may still save a newer snapshot.
    eventually("the damage to be found", || {
        if metric(&network, 2, "pbft_chunks_damaged_total")? > 0 {
            return Some(());
        }
        for name in snapshots(&data) {
            let _ = fs::File::options().write(true).open(data.join(name)).and_then(|file| file.set_len(1000));
        }
        None
    });
    eventually("a new snapshot", || metric(&network, 2, "pbft_snapshot_bytes").filter(|bytes| *bytes > 0));

    network.kill(3);
    network.succeed("put after 1");
    assert_values(&network, 0..9);
    assert_eq!(segments(&data), before);
}

#[test]
#[ignore = "a long scenario"]
fn r09_a_replica_that_starts_from_its_older_snapshot_does_not_remove_it_as_the_larger_one() {
    // The last two values are in an open segment, whose file only this snapshot uses. It exceeds the margin of 512 KiB.
    let mut network = filled(8);
    let (data, shell) = (network.home(1).join("data"), network.shell());
    network.kill(1);
    let older = snapshots(&data).pop().unwrap();
    shell.script("cp -r net/replica-1/data before");
    network.restart(1);
    write(&network, 8..15);
    wait_until_saved(&network, 1..2, 15);
    network.kill_all();

    // The newest snapshot loses its own chunk files, which makes it the smaller one.
    let newest = snapshots(&data).pop().unwrap();
    shell.script(&format!("cd net/replica-1; mv data/{newest} .; rm -r data/chunks data/snapshot-*; mv {newest} data"));
    shell.script(&format!("cp -r before/chunks before/{older} net/replica-1/data"));
    network.restart(1);
    let has_started = || shell.read("net/replica-1/replica.log").split_once("damaged_snapshot")?.1.find("replica ready");
    eventually("the replica to start", has_started);
    network.succeed("drain --home net/replica-1");
    assert_eq!(network.wait_for_exit(1).0, Some(0));
    assert_eq!(snapshots(&data), [older, newest]);
}

#[test]
#[ignore = "a long scenario"]
fn a_second_backup_to_a_directory_copies_only_what_is_new_and_so_does_a_restore() {
    let mut network = filled(9);
    let (backup, data) = (network.folder().join("backup"), network.home(3).join("data"));
    network.succeed("snapshot save net/replica-0 backup/");
    let first = segments(&backup);
    assert_eq!(first.len(), 3);

    network.kill(3);
    write(&network, 9..18);
    wait_until_saved(&network, 0..3, 18);
    let saved = network.succeed("snapshot save net/replica-1 backup");
    let second = segments(&backup);
    assert_eq!(saved["copied_bytes"].as_u64().unwrap() / VALUE_BYTES as u64, 9);
    assert!(second.len() == 6 && first.iter().all(|(file, inode)| second[file] == *inode), "{first:?} {second:?}");
    assert_eq!(network.succeed("snapshot verify backup --genesis net/genesis.toml")["state_root"], saved["state_root"]);

    let kept = segments(&data);
    let damaged = kept.keys().next().unwrap();
    flip_a_bit(damaged);
    network.succeed("snapshot restore backup --home net/replica-3");
    let restored = segments(&data);
    let rewritten: Vec<_> = kept.iter().filter(|(file, inode)| restored[*file] != **inode).map(|(file, _)| file).collect();
    assert_eq!((restored.len(), rewritten), (6, vec![damaged]));
    network.succeed("journal verify net/replica-3");
    network.restart(3);
    network.kill(2);
    assert_values(&network, 0..18);

    let rotten = second.keys().next().unwrap();
    flip_a_bit(rotten);
    let refused = network.line("snapshot verify backup --genesis net/genesis.toml");
    assert!(refused.code == 1 && refused.stderr.contains(rotten.file_name().unwrap().to_str().unwrap()), "{refused:?}");
    fs::remove_file(rotten).unwrap();
    network.succeed("snapshot save net/replica-1 backup");
    network.succeed("snapshot verify backup --genesis net/genesis.toml");

    network.succeed("testnet --replicas 4 --output other");
    let foreign = network.line("snapshot save other/replica-0 backup");
    assert!(foreign.code == 6 && foreign.stderr.contains("the backup of another cluster"), "{foreign:?}");
    assert!(network.line("snapshot verify other --genesis net/genesis.toml").stderr.contains("other is not a backup"));
    for taken in ["net", "net/replica-0/data", "net/replica-0/data/chunks", "net/replica-0/data/backup/"] {
        assert_eq!(network.line(&format!("snapshot save net/replica-1 {taken}")).code, 6, "{taken}");
    }
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_successor_is_recovered_from_both_kinds_of_backup_and_a_damaged_home() {
    let mut network = filled(9);
    network.succeed("snapshot save net/replica-0 directory/");
    network.succeed("snapshot save net/replica-0 file");
    network.kill_all();
    flip_a_bit(segments(&network.home(1).join("data")).keys().next().unwrap());

    let replicas = network.successor_replicas();
    // An interrupted recovery leaves these.
    fs::create_dir_all(network.folder().join("successor/chunks")).unwrap();
    fs::write(network.folder().join("successor/initial-state.tmp"), "").unwrap();
    let recovered =
        network.succeed(&format!("recover net/replica-1 directory file {replicas} --output successor --home net/operator"));
    let is_damaged: Vec<_> = recovered["sources"].as_array().unwrap().iter().map(|source| source["damage"].is_string()).collect();
    assert_eq!(is_damaged, [true, false, false], "{recovered}");
    assert!(!network.folder().join("successor/chunks").exists());
    network.start_successor();
    assert_values(&network, 0..9);

    network.succeed("del large/4");
    let loaded = network.succeed("snapshot load directory --genesis net/genesis.toml");
    assert_eq!(loaded, json!({ "ok": true, "loaded": 1, "already_there": 17 }));

    // Once it has a snapshot, a replica no longer reads the initial state.
    eventually("a snapshot", || metric(&network, 7, "pbft_snapshot_bytes").filter(|bytes| *bytes > 0));
    fs::remove_file(network.folder().join("new-3/initial-state")).unwrap();
    network.restart(7);
    network.kill(6);
    assert_values(&network, 0..9);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_watch_and_a_lease_outlast_the_migration_and_crashes_in_the_middle_of_it() {
    let mut network = Network::start_with_store(None, 2);
    network.restart_with_short_journals();
    write(&network, 0..30);
    let lease = network.succeed("lease grant 600")["lease"].as_str().unwrap().to_owned();
    let mut revisions = vec![network.succeed(&format!("put w/held yes --lease {lease}"))["revision"].clone()];
    let watch = Background::start(&network, "watch w/ --prefix --rev 1 -o json");

    // Each batch moves about a megabyte, so the crashes come before the end.
    network.succeed("change version --service-version 4 --home net/operator");
    for round in 0..4 {
        network.restart(round);
        revisions.push(network.succeed(&format!("put w/{round} 1"))["revision"].clone());
    }
    network.kill_all();
    network.restart_all();
    revisions.push(network.succeed(&format!("lease revoke {lease}"))["revision"].clone());

    assert_eq!(revisions, (62..68).map(|revision| json!(revision)).collect::<Vec<_>>());
    let events = watch.documents(6);
    assert_eq!(events.iter().map(|event| event["revision"].clone()).collect::<Vec<_>>(), revisions);
    assert_eq!(events[5]["events"], json!([{ "type": "delete", "key": "w/held" }]));
    assert_values(&network, 0..30);
    assert_eq!(network.line("get large/0 --rev 2").stdout.trim_ascii_end(), halves(0)[0].1);
    network.succeed("status --wait-stable");
    eventually("the entries to be in chunk files", || (segments(&network.home(0).join("data")).len() >= 9).then_some(()));
    eventually("the migration to end", || metric(&network, 0, "pbft_unmigrated_entries").filter(|entries| *entries == 0));
}

#[test]
#[ignore = "a long scenario"]
fn r14_a_cluster_repairs_itself_if_each_file_has_one_copy_left() {
    let mut network = filled(12);
    // No snapshot holds this checkpoint, so only a replay can reach it.
    network.succeed("put later 1");
    network.succeed("status --wait-stable");
    network.kill_all();
    for replica in 0..4 {
        let files = segments(&network.home(replica).join("data")).into_keys().enumerate();
        files.filter(|(index, _)| index % 4 != replica).for_each(|(_, file)| fs::remove_file(file).unwrap());
        network.restart(replica);
    }
    assert_eq!(network.line("get later").text().trim(), "1");
    assert_values(&network, 0..12);
}
