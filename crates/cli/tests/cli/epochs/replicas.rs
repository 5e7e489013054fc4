//! Tests `pbft member add`, `remove`, `replace` and `rotate`.

use super::{AS_OPERATOR, assert_value, new_replica, rotate, signing_keys, wait_for_epoch};
use crate::harness::{Network, consecutive_ports, eventually};
use pbft_node::Home;
use pbft_storage::is_segment;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;

#[test]
fn r22_replacing_a_replica_cures_a_lost_disk() {
    let mut network = Network::start(None);
    network.succeed("put a 1");
    network.kill(3);
    fs::remove_dir_all(network.home(3).join("data")).unwrap();

    network.redirect("keygen --replica --output new --join net/replica-3", "new.toml");
    let done = network.succeed(&format!("member replace 3 --with new.toml {AS_OPERATOR}"));
    assert_eq!((&done["applied"], &done["epoch"]), (&json!(true), &json!(1)));
    assert_eq!(network.succeed("put b 2")["revision"], 3);
    // The newcomer must get the hand-off from replicas that know it only from their journals.
    (0..3).for_each(|replica| network.restart(replica));
    network.succeed("status --wait-stable");
    network.start_home("new");
    wait_for_epoch(&network, 1, 4);

    // The next write needs the newcomer's vote.
    network.kill(0);
    assert_eq!(network.succeed("put c 3")["revision"], 4);
    assert_value(&network, "a", "1");

    network.kill_all();
    fs::rename(network.folder().join("new/data"), network.home(3).join("data")).unwrap();
    let devnet = network.line("devnet --home net");
    assert_eq!((devnet.code, devnet.stderr.contains("whose replicas have changed")), (6, true), "{devnet:?}");
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_replica_joins_from_a_clients_home_when_clients_have_their_own_ports() {
    let base_port = consecutive_ports(4)[0].port().to_string();
    let mut network = Network::start_with(None, &["--client-base-port", &base_port]);
    let old = Home::read_config(&network.home(3)).unwrap();
    network.kill(3);
    // A replica's configuration has no such setting.
    let config = network.client().join("config.toml");
    fs::write(&config, format!("state_directory = \".\"\n{}", fs::read_to_string(&config).unwrap())).unwrap();

    network.redirect(&format!("keygen --replica --output new --join net/client-0 --listen {}", old.listen), "new.toml");
    let new = Home::read_config(&network.folder().join("new")).unwrap();
    assert_eq!((new.replicas, new.listen_clients), (old.replicas, old.listen_clients));
    network.succeed(&format!("member replace 3 --with new.toml {AS_OPERATOR}"));
    network.start_home("new");
    wait_for_epoch(&network, 1, 4);

    // This change announces one address, so the replica must serve clients on it.
    let address = new_replica(&network, "fifth");
    network.succeed(&format!("member add fifth.toml --address {address} {AS_OPERATOR}"));
    network.start_home("fifth");
    wait_for_epoch(&network, 2, 5);
    assert_eq!(network.line("keygen --output client --join net/replica-0").code, 2);
}

#[test]
#[ignore = "a long scenario"]
fn r22_four_replicas_become_seven_and_then_four_without_an_original_key() {
    let mut network = Network::start(None);
    let originals = signing_keys(&network);
    let mut epoch = 0;
    let mut changed = |network: &Network, count: usize| {
        epoch += 1;
        wait_for_epoch(network, epoch, count);
        assert_eq!(network.succeed(&format!("put key-{epoch} {epoch}"))["revision"], epoch + 1);
    };
    for count in 5..=7 {
        let name = format!("new-{count}");
        let address = new_replica(&network, &name);
        network.succeed(&format!("member add {name}.toml --address {address} {AS_OPERATOR}"));
        network.start_home(&name);
        changed(&network, count);
    }
    let listed = network.succeed("member list");
    assert_eq!([&listed["n"], &listed["f"], &listed["quorum"]], [7, 2, 5]);

    rotate(&network, 3);
    changed(&network, 7);
    for (original, key) in originals.iter().enumerate().take(3) {
        if original > 0 {
            network.refuse(&format!("member remove 0 {AS_OPERATOR}"), "AlreadyRemoved");
        }
        network.succeed(&format!("member remove {} {AS_OPERATOR}", key.as_str().unwrap()));
        let (code, log) = network.wait_for_exit(original);
        assert_eq!((code, log.contains(r#""event":"retired""#)), (Some(0), true), "{log}");
        changed(&network, 6 - original);
    }
    assert!(signing_keys(&network).iter().all(|key| !originals.contains(key)));
    (1..=7).for_each(|epoch| assert_value(&network, &format!("key-{epoch}"), &epoch.to_string()));

    // Client 1 knows only the genesis, and no replica has a key that the genesis lists.
    network.succeed("member export net/client-1/hand-offs");
    assert_eq!(network.succeed("put last value --home net/client-1")["revision"], 9);
}

#[test]
#[ignore = "a long scenario"]
fn r22_keys_rotate_while_a_replica_runs_and_while_it_is_down() {
    let mut network = Network::start(None);
    let before = signing_keys(&network);
    rotate(&network, 1);
    wait_for_epoch(&network, 1, 4);
    network.kill(2);
    rotate(&network, 2);
    network.succeed("put a 1");
    network.restart(2);
    wait_for_epoch(&network, 2, 4);

    let kept: Vec<bool> = signing_keys(&network).iter().zip(&before).map(|(after, before)| after == before).collect();
    assert_eq!(kept, [true, false, false, true]);
    for replica in [1, 2] {
        assert!(!network.home(replica).join("keys/signing.next.key").exists());
        network.restart(replica);
    }
    network.kill(0);
    assert_eq!(network.succeed("put b 2")["revision"], 3);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_running_replica_that_missed_its_rotation_finds_it() {
    let mut network = Network::start(None);
    network.kill(2);
    rotate(&network, 2);
    network.kill_all();
    network.restart(2);
    let log = network.home(2).join("replica.log");
    eventually("a start with the old keys", || {
        let answered = network.line("status --home net/replica-2 --timeout 2s -o json").json()["replicas"][2]["reachable"] == true;
        (answered && fs::read_to_string(&log).unwrap().contains(r#""event":"joining""#)).then_some(())
    });
    [0, 1, 3].into_iter().for_each(|replica| network.restart(replica));
    wait_for_epoch(&network, 1, 4);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_retired_replica_whose_old_keys_are_refused_rotates_once_a_weak_quorum_confirms() {
    let mut network = Network::start(None);
    network.kill(2);
    rotate(&network, 2);
    network.succeed("member export net/replica-2/hand-offs");
    for replica in [0, 1, 3] {
        wait_for_event(&network, replica, "epoch_entered");
    }
    network.kill(1);
    network.kill(3);

    // Without its next key, the replica starts with the old ones. The file then retires it, and no peer can confirm that.
    let next_key = network.home(2).join("keys/signing.next.key");
    let hidden_key = network.folder().join("hidden.key");
    fs::rename(&next_key, &hidden_key).unwrap();
    fs::remove_file(network.home(2).join("replica.log")).unwrap();
    network.restart(2);
    wait_for_event(&network, 2, "retired");
    fs::rename(&hidden_key, &next_key).unwrap();

    // Replica 0 answers first, but it alone could be faulty.
    wait_for_event(&network, 2, "connection_up");
    network.restart(1);
    let earlier = wait_for_event(&network, 2, "keys_rotated");
    let connections = earlier.iter().filter(|line| line["event"] == "connection_up");
    let peers: BTreeSet<&str> = connections.map(|line| line["peer"].as_str().unwrap()).collect();
    assert_eq!(peers.len(), 2, "{earlier:?}");

    // This write needs a vote with the new key.
    assert_eq!(network.succeed("put a 1")["revision"], 2);
}

/// Waits until a replica has logged `event`, and returns the lines before it.
fn wait_for_event(network: &Network, replica: usize, event: &str) -> Vec<Value> {
    eventually(&format!("replica {replica} to log {event}"), || {
        let log = fs::read_to_string(network.home(replica).join("replica.log")).unwrap();
        let mut lines: Vec<Value> = log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let position = lines.iter().position(|line| line["event"] == event)?;
        lines.truncate(position);
        Some(lines)
    })
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_rotated_replica_that_lost_its_journal_rejoins_with_its_snapshot() {
    let mut network = Network::start(None);
    rotate(&network, 2);
    wait_for_epoch(&network, 1, 4);
    network.kill(2);
    network.succeed("put a 1");
    network.succeed(&format!("change parameters max_clients=77 --force {AS_OPERATOR}"));
    network.succeed("status --wait-stable");
    network.succeed("snapshot save net/replica-0 backup.snapshot");
    network.succeed("snapshot restore backup.snapshot --home net/replica-2");
    let data = network.home(2).join("data");
    let files = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    files.filter(|file| is_segment(file)).for_each(|segment| fs::remove_file(data.join(segment)).unwrap());

    pbft_node::rejoin(&Home::load(&network.home(2)).unwrap()).unwrap();
    network.restart(2);
    eventually("the learner to follow", || (network.succeed("status")["replicas"][2]["role"] == "learner").then_some(()));
}

#[test]
#[ignore = "a long scenario"]
fn r22_bad_changes_are_refused_and_leave_the_cluster_unchanged() {
    let mut network = Network::start(None);
    let before = network.succeed("member list");
    let address = new_replica(&network, "new");
    network.redirect("key show --home net/replica-1", "used.toml");

    network.refuse(&format!("member remove 3 {AS_OPERATOR}"), "InvalidChange");
    network.refuse(&format!("member replace 4 --with new.toml {AS_OPERATOR}"), "UnknownReplica");
    network.refuse(&format!("member add used.toml --address {address} {AS_OPERATOR}"), "KeyInUse");
    network.redirect("key rotate --home net/replica-2", "next.toml");
    network.refuse(&format!("member rotate 1 --with next.toml {AS_OPERATOR}"), "InvalidChange");
    network.refuse(&format!("change threshold 2 {AS_OPERATOR}"), "InvalidChange");

    let early = network.start_home("new");
    let (code, log) = network.wait_for_exit(early);
    assert_eq!((code, log.contains("Admit it first")), (Some(3), true), "{log}");

    network.succeed("testnet --replicas 4 --output other");
    new_replica(&network, "stranger");
    fs::copy(network.folder().join("other/genesis.toml"), network.folder().join("stranger/genesis.toml")).unwrap();
    let stranger = network.start_home("stranger");
    // Servers with other keys may only have taken over the addresses, so the stranger waits.
    let cause = "the server there has another key, so the address or genesis.toml may be wrong";
    eventually("the stranger to name the cause", || network.log(stranger).contains(cause).then_some(()));
    network.kill(stranger);

    network.kill(2);
    network.refuse(&format!("member replace 3 --with new.toml --force --timeout 5s {AS_OPERATOR}"), "WouldLoseQuorum");
    assert_eq!(network.succeed("member list"), before);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_backup_that_retired_keys_have_certified_is_refused_unless_its_epoch_is_given() {
    let network = Network::start(None);
    network.succeed("put a 1");
    network.succeed("snapshot save net/replica-0 old.backup");
    for (epoch, replica) in [(1, 2), (2, 3)] {
        rotate(&network, replica);
        wait_for_epoch(&network, epoch, 4);
    }
    network.succeed("del a");
    for command in ["verify", "load"] {
        let line = format!("snapshot {command} old.backup --genesis net/operator/genesis.toml");
        assert!(network.shell().fail(&line, 1, "Invalid").contains("retired keys could have forged it"));
        network.succeed(&format!("{line} --min-epoch 0"));
    }
    assert_eq!(network.succeed("get a")["value"], "1");
}
