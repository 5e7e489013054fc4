//! Tests that a purged value leaves the files in the replicas' homes (R39).

use super::AS_OPERATOR;
use crate::harness::{Network, eventually};
use pbft_storage::{FileDisk, Journal};
use serde_json::json;
use std::fs::{self, File};

/// The files of a replica's home that hold a purged value, one on each line. Returns `None` if a compaction disturbed the search.
fn search(network: &Network, replica: usize) -> Option<String> {
    let mut files = network.shell().script(&format!("grep -rlsF hidden- net/replica-{replica} || true"));
    // The journal's frames are whitened, so a search of its bytes finds nothing. This reads the obsolete segments too.
    let disk = FileDisk::open_unlocked_to_read(&network.home(replica).join("data")).unwrap();
    let mut is_in_journal = false;
    Journal::read_remains(disk, |_, record| is_in_journal |= record.windows(7).any(|part| part == b"hidden-")).ok()?;
    if is_in_journal {
        files.push_str("the journal\n");
    }
    Some(files)
}

fn holders(network: &Network, replica: usize) -> String {
    eventually("a search that no compaction disturbs", || search(network, replica))
}

fn wait_until_erased(network: &Network, replica: usize) {
    let is_erased =
        || !network.home(replica).join("data/erasing").exists() && search(network, replica).is_some_and(|files| files.is_empty());
    eventually(&format!("the home of replica {replica} to lose the values"), || is_erased().then_some(()));
}

/// Writes values that end up in chunk files, in snapshots, in a cached result and only in the journal, and deletes them.
fn write_and_delete(network: &Network) {
    network.succeed("put kept other-1");
    network.succeed("put gone/small hidden-small");
    network.succeed("put gone/cached hidden-cached");
    network.succeed("del gone/cached --prev-kv");
    for number in 0..4 {
        let put = json!({ "op": "put", "key": format!("gone/large/{number}"), "value": "hidden-".repeat(60_000) });
        network.shell().write("txn.json", json!({ "success": [put] }).to_string());
        network.succeed("txn txn.json --timeout 60s");
    }
    network.succeed("status --wait-stable");
    for replica in 0..4 {
        let has_both = |files: &String| files.contains("/chunk-") && files.contains("/snapshot-");
        eventually("a snapshot with chunk files", || search(network, replica).filter(has_both));
    }
    network.succeed("put gone/late hidden-late");
    network.succeed("del gone/ --prefix");
}

fn back_up(network: &Network, replica: usize) {
    let run = format!("backup run vault-{replica} --unencrypted --home net/replica-{replica}");
    eventually("a current backup", || (network.line(&run).code == 0).then_some(()));
}

#[test]
fn r39_a_purged_value_leaves_every_home_of_a_quiet_cluster_and_the_rest_survives_a_crash() {
    let mut network = Network::start(None);
    network.restart_with_short_journals();
    write_and_delete(&network);
    back_up(&network, 1);
    assert!(holders(&network, 1).contains("/backup-staging/"));
    fs::write(network.home(2).join(format!("data/diverged-{:020}.bin", 1)), "hidden-state").unwrap();

    network.kill(3);
    network.succeed("purge gone/ --timeout 60s");
    network.kill(0);
    network.restart(0);
    network.restart(3);
    for replica in 0..4 {
        wait_until_erased(&network, replica);
    }

    network.kill_all();
    network.restart_all();
    assert_eq!(network.succeed("get kept --timeout 60s")["value"], "other-1");
    back_up(&network, 1);
    assert_eq!(holders(&network, 1), "");
}

#[test]
#[ignore = "a long scenario"]
fn r39_neither_a_state_transfer_nor_a_running_backup_nor_further_writes_keep_a_purged_value() {
    let mut network = Network::start(None);
    network.succeed(&format!("change parameters checkpoint_interval=16 log_window=64 {AS_OPERATOR}"));
    network.restart_with_short_journals();
    write_and_delete(&network);
    back_up(&network, 1);
    let running_backup = File::open(network.home(1).join("backup-staging")).unwrap();
    running_backup.lock().unwrap();

    network.kill(3);
    network.succeed("purge gone/ --timeout 60s");
    eventually("the busy replicas to lose the values", || {
        network.succeed("put busy value");
        let is_staged = |file: &str| file.contains("/backup-staging/");
        (0..3).all(|replica| search(&network, replica).is_some_and(|files| files.lines().all(is_staged))).then_some(())
    });
    assert_ne!(holders(&network, 1), "");

    // After a restart, the replicas have no batch before their snapshots, and replica 1 does not replay the purge.
    network.kill_all();
    drop(running_backup);
    network.restart_all();
    wait_until_erased(&network, 1);
    wait_until_erased(&network, 3);
    assert!(network.log(3).contains("state_installed"));
}

#[test]
#[ignore = "a long scenario"]
fn r39_resealing_removes_the_plain_values_from_every_home() {
    let network = Network::start(None);
    network.succeed("put deals/1 hidden-plain");
    let secret = network.succeed("secret create")["secret"].as_str().unwrap().to_owned();
    network.succeed(&format!("account seal deals/ --secret {secret} --contact alpha {AS_OPERATOR}"));
    eventually("the plain value in a journal", || search(&network, 0).filter(|files| files.contains("the journal")));
    network.succeed("secret reseal deals/ --timeout 60s");
    for replica in 0..4 {
        wait_until_erased(&network, replica);
    }
    assert_eq!(network.succeed("get deals/1")["value"], "hidden-plain");
}
