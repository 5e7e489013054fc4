//! Tests that operator commands are safe to repeat, and that those with local data need no quorum.

use super::{AS_OPERATOR, new_replica, signing_keys, wait_for_epoch};
use crate::harness::{Network, command};
use std::fs::{self, File};

/// Runs a change twice. The second run must say that it is done, and must not start another epoch.
#[track_caller]
fn twice(network: &Network, line: &str, epoch: u64) {
    for is_repeat in [false, true] {
        let outcome = network.succeed(&format!("{line} {AS_OPERATOR}"));
        assert_eq!((&outcome["already_done"], &outcome["epoch"]), (&is_repeat.into(), &epoch.into()), "{line}");
    }
}

/// Asserts that a command is refused with a message that has these words.
#[track_caller]
fn assert_refusal(network: &Network, line: &str, code: &str, words: &str) {
    let outcome = network.line(&format!("{line} -o json"));
    assert_eq!((outcome.code, &outcome.json()["error"]["code"]), (4, &code.into()), "{line}");
    assert!(outcome.stderr.contains(words), "{line}: {}", outcome.stderr);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
#[ignore = "a long scenario"]
fn r22_a_repeated_removal_does_not_remove_the_next_replica() {
    let mut network = Network::start(None);
    for count in [5, 6] {
        let name = format!("new-{count}");
        let address = new_replica(&network, &name);
        twice(&network, &format!("member add {name}.toml --address {address}"), count as u64 - 4);
        network.start_home(&name);
        wait_for_epoch(&network, count as u64 - 4, count);
    }
    let keys = signing_keys(&network);

    network.succeed("member remove 5 --proposal overtaken.toml");
    let overtaken = network.succeed("proposal show overtaken.toml")["digest"].as_str().unwrap().to_owned();

    // The removal takes effect, but its user never learns that.
    let mut remove = command();
    remove.args("member remove 4 --home net/operator --timeout 60s".split(' ')).current_dir(network.folder());
    let full = File::options().write(true).open("/dev/full").unwrap();
    assert_eq!(remove.stdout(full).output().unwrap().status.code(), Some(6));
    assert_eq!(network.succeed(&format!("member remove 4 {AS_OPERATOR}"))["already_done"], true);
    // A removal that this home sent at the same time lost the race, and its replica has moved down.
    File::create(network.folder().join(format!("net/operator/removals/{overtaken}.sent"))).unwrap();
    assert_refusal(&network, &format!("member remove 5 {AS_OPERATOR}"), "ReplicaMoved", keys[5].as_str().unwrap());
    // Any other home, such as a copy or one that is read-only, has no record of the attempt.
    fs::remove_dir_all(network.folder().join("net/operator/removals")).unwrap();
    assert_refusal(&network, &format!("member remove 4 {AS_OPERATOR}"), "AlreadyRemoved", keys[5].as_str().unwrap());
    assert_refusal(&network, "member remove 4 --proposal again.toml", "AlreadyRemoved", "already done");
    assert_eq!(signing_keys(&network), [&keys[..4], &keys[5..]].concat());

    twice(&network, &format!("member remove {}", &keys[5].as_str().unwrap()[..8]), 4);
    assert_eq!(network.succeed(&format!("member remove 4 {AS_OPERATOR}"))["already_done"], true);
    network.refuse(&format!("member remove 0000000000000000 {AS_OPERATOR}"), "UnknownReplica");
    assert_eq!(signing_keys(&network), keys[..4]);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_repeated_removal_does_not_remove_the_replica_that_has_replaced_its_own() {
    let mut network = Network::start(None);
    let address = new_replica(&network, "dead");
    network.succeed(&format!("member add dead.toml --address {address} {AS_OPERATOR}"));
    network.succeed("member remove 4 --proposal lost.toml");
    let lost = network.succeed("proposal show lost.toml")["digest"].as_str().unwrap().to_owned();

    let address = new_replica(&network, "new");
    network.succeed(&format!("member replace 4 --with new.toml --address {address} {AS_OPERATOR}"));
    network.start_home("new");
    wait_for_epoch(&network, 2, 5);
    File::create(network.folder().join(format!("net/operator/removals/{lost}.sent"))).unwrap();
    assert_refusal(&network, &format!("member remove 4 {AS_OPERATOR}"), "ReplicaMoved", "removed that replica or replaced");
    assert_eq!(signing_keys(&network).len(), 5);
    // Once this home has removed a replica 4, its earlier attempt is settled.
    twice(&network, &format!("member remove {}", signing_keys(&network)[4].as_str().unwrap()), 3);
    assert_eq!(network.succeed(&format!("member remove 4 {AS_OPERATOR}"))["already_done"], true);

    // A late repeat does not remove a newcomer that has got the same id.
    let address = new_replica(&network, "later");
    network.succeed(&format!("member add later.toml --address {address} {AS_OPERATOR}"));
    network.refuse(&format!("member remove 4 {AS_OPERATOR}"), "AlreadyRemoved");
}

#[test]
#[ignore = "a long scenario"]
fn r22_every_other_change_is_made_once() {
    let network = Network::start(None);
    let key = signing_keys(&network)[1].as_str().unwrap().to_owned();
    network.redirect("key rotate --home net/replica-1", "next.toml");
    twice(&network, &format!("member rotate {key} --with next.toml"), 1);
    assert_eq!(network.succeed(&format!("member rotate 1 --with next.toml {AS_OPERATOR}"))["already_done"], true);
    assert_refusal(&network, &format!("member remove {key} {AS_OPERATOR}"), "UnknownReplica", "was replaced by");
    wait_for_epoch(&network, 1, 4);

    for (epoch, limit) in [(2, 50), (3, 60), (4, 50)] {
        twice(&network, &format!("change parameters max_clients={limit}"), epoch);
    }
    twice(&network, "change quota 1GiB", 5);
    network.redirect("keygen --output second", "second.toml");
    twice(&network, "operator add second.toml --threshold 1", 6);
    let second = network.succeed("key show --home second")["signing_key"].as_str().unwrap()[..8].to_owned();
    twice(&network, &format!("operator remove {second}"), 7);
    network.refuse(&format!("operator add second.toml {AS_OPERATOR}"), "KeyInUse");

    let address = new_replica(&network, "new");
    twice(&network, &format!("member replace 3 --with new.toml --address {address}"), 8);
    assert_eq!(network.succeed("member list")["epoch"], 8);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_proposal_that_is_submitted_twice_at_once_is_reported_as_done_to_both() {
    let network = Network::start(None);
    network.succeed("change quota 1GiB --proposal quota.toml");
    network.succeed(&format!("proposal sign quota.toml {AS_OPERATOR}"));
    network.succeed("change quota 1GiB --proposal quota.toml");
    assert_eq!(network.succeed("proposal show quota.toml")["approved"], true, "writing it again keeps the signature");
    std::thread::scope(|scope| {
        for client in [0, 1] {
            let network = &network;
            scope.spawn(move || {
                let outcome = network.line(&format!("proposal submit quota.toml --home net/client-{client}"));
                assert!(outcome.code == 0 || outcome.stderr.contains("already done"), "{outcome:?}");
            });
        }
    });
    assert_refusal(&network, "proposal submit quota.toml", "StaleProposal", "already done");
    assert_eq!(network.succeed("member list")["epoch"], 1);
}

#[test]
#[ignore = "a long scenario"]
fn r08_repeated_client_commands_say_what_is_done_and_do_the_rest() {
    let network = Network::start(None);
    let refused = |line: &str, code, words| assert_refusal(&network, &format!("{line} {AS_OPERATOR}"), code, words);
    network.redirect("keygen --output shop --join net/client-0", "shop.toml");
    network.succeed(&format!("client add shop.toml {AS_OPERATOR}"));
    refused("client add shop.toml", "AlreadyAuthorised", "already done");
    refused("client add shop.toml --role read", "AlreadyAuthorised", "with the role write");
    network.succeed(&format!("client add shop.toml --name shop {AS_OPERATOR}"));
    network.succeed(&format!("client name shop store {AS_OPERATOR}"));
    refused("client name shop store", "UnknownClient", "may be already done");

    network.redirect("key rotate-transport --home shop", "next.toml");
    network.succeed(&format!("client rotate next.toml {AS_OPERATOR}"));
    assert_eq!(network.succeed(&format!("client rotate next.toml {AS_OPERATOR}"))["already_done"], true);
    network.succeed(&format!("client revoke store {AS_OPERATOR}"));
    refused("client revoke store", "Revoked", "already done");
}

#[test]
#[ignore = "a long scenario"]
fn r22_local_hand_offs_are_shown_without_a_quorum() {
    let mut network = Network::start(None);
    network.succeed(&format!("change quota 1GiB {AS_OPERATOR}"));
    wait_for_epoch(&network, 1, 4);
    assert_eq!(network.succeed("member list")["current"], true);
    network.kill_all();

    for line in ["member list", "member list --home net/replica-0", "member export exported"] {
        let outcome = network.line(&format!("{line} --timeout 100ms -o json"));
        assert_eq!((outcome.code, &outcome.json()["epoch"], &outcome.json()["current"]), (0, &1.into(), &false.into()), "{line}");
        assert!(outcome.stderr.contains("may be out of date"), "{outcome:?}");
    }
    network.succeed("member export exported --home net/client-1 --timeout 100ms");
    let [exported, known] = ["exported", "net/client-0/hand-offs"].map(|file| fs::read(network.folder().join(file)).unwrap());
    assert_eq!(exported, known, "a home that knows fewer hand-offs does not shorten the file");
    assert_eq!(network.succeed("change quota 2GiB --proposal quota.toml --timeout 100ms")["epoch"], 2);
    assert_eq!(network.succeed("change quota 2GiB --timeout 100ms")["proposal"], "proposal-2.toml");
    assert_eq!(network.line(&format!("change quota 2GiB --timeout 100ms {AS_OPERATOR}")).code, 5);
    network.succeed("keygen --replica --output new --join net/replica-0");
    assert!(network.folder().join("new/hand-offs").exists(), "a replica's hand-offs are in its journal");
}

#[test]
fn r08_a_refused_retry_does_not_claim_that_the_write_had_no_effect() {
    let network = Network::start(None);
    let line = format!("put key {}", "x".repeat(2000));
    let timestamp = network.succeed(&line)["timestamp"].clone();
    network.succeed(&format!("change parameters max_request_bytes=1KiB {AS_OPERATOR}"));
    wait_for_epoch(&network, 1, 4);
    let retry = network.line(&format!("{line} --timestamp {timestamp} --timeout 5s"));
    assert!(retry.code != 4 || retry.stderr.contains("may have taken effect"), "{retry:?}");
    assert_eq!(network.succeed("put other 1")["revision"], 3);
}

#[test]
#[ignore = "a long scenario"]
fn r22_a_snapshot_is_loaded_within_the_limits_of_the_current_epoch() {
    let network = Network::start(None);
    ["a", "b", "c"].iter().for_each(|key| drop(network.succeed(&format!("put {key} 1"))));
    network.succeed("snapshot save net/replica-0 backup.snapshot");
    network.succeed("delete b");
    network.succeed(&format!("change parameters max_operations=2 {AS_OPERATOR}"));
    let loaded = network.succeed("snapshot load backup.snapshot --genesis net/genesis.toml");
    assert_eq!([&loaded["loaded"], &loaded["already_there"]], [1, 2]);
}
