//! Replicas whose signing keys `ssh-agent` holds. `tests/hsm` does the same with keys in SoftHSM.

use super::signing_key;
use super::ssh::Agent;
use crate::harness::{Network, Shell, assert_contains, eventually, is_installed};

const AS_OPERATOR: &str = "--home net/operator";

/// Starts an agent with the keys `one` and `two`.
fn agent_with_keys(shell: &Shell) -> (Agent, Shell) {
    let (agent, shell) = Agent::start(shell);
    shell.script("for key in one two; do ssh-keygen -t ed25519 -N '' -f $key; ssh-add $key; done");
    (agent, shell)
}

/// Mounts replica 3's keys on an empty volume, and returns the volume's ID.
fn new_volume(shell: &Shell) -> String {
    shell.script("mkdir -p volume/keys; cp net/replica-3/keys/* net/replica-3/*.toml volume/keys/");
    let advice = shell.fail("volume prepare --home volume", 3, "NoJournal");
    advice.split_once("volume grant ").unwrap().1[..40].to_owned()
}

#[test]
#[ignore = "a long scenario"]
fn r16_a_running_replica_moves_to_an_agent_whose_key_never_gets_a_second_journal() {
    if !is_installed("ssh-agent") {
        return;
    }
    let mut network = Network::start(None);
    let (_agent, shell) = agent_with_keys(&network.shell());
    network.shell().fail("key rotate --replica-key one.pub --home net/replica-3", 3, "KeyUnavailable");
    shell.write("next.toml", shell.line("key rotate --replica-key one.pub --home net/replica-3").text());
    shell.fail("key rotate --replica-key two.pub --home net/replica-3", 6, "Exists");
    // The replica still runs without the agent.
    network.refuse(&format!("member rotate 3 --with next.toml {AS_OPERATOR}"), "NextKeyUnusable");
    assert_eq!(network.succeed("member list")["epoch"], 0);
    network.restart_in(&shell, 3);
    network.wait_for_connections();
    eventually("the rotation", || {
        (network.line(&format!("member rotate 3 --with next.toml {AS_OPERATOR}")).code == 0).then_some(())
    });
    eventually("the switch", || shell.read("net/replica-3/keys/signing.key").starts_with("ssh-ed25519 ").then_some(()));
    // Without replica 2, every quorum needs the agent's signature.
    network.kill(2);
    network.succeed("put key 1");
    network.restart(2);
    shell.fail("key rotate --replica-key one.pub --home net/replica-3", 4, "KeyUsedBefore");

    network.kill(3);
    shell.fail("keygen --replica --replica-key one.pub --output fresh --join net/replica-3", 4, "KeyUsedBefore");
    shell.succeed("keygen --replica --replica-key one.pub --output fresh");
    shell.script("cp net/replica-3/*.toml net/operator/hand-offs fresh/");
    for cause in ["the cluster knows this signing key with another transport key", "created with another transport key"] {
        let refused = shell.line("replica --home fresh");
        assert_eq!(refused.code, 3, "{refused:?}");
        assert_contains(refused.stderr, cause);
        shell.script("cp net/replica-3/keys/* fresh/keys/");
    }
    assert_contains(
        shell.fail(&format!("volume grant {} --home fresh", new_volume(&shell)), 3, "Configuration"),
        "another transport key",
    );
    shell.succeed("keygen --replica --replica-key one.pub --output second");
    shell.succeed(&format!("volume grant {} --home second", new_volume(&shell)));
    shell.script("cp second/keys/volume.grant volume/keys/");
    assert_contains(shell.fail("volume prepare --home volume", 3, "NoJournal"), "journal is on another volume");

    shell.script("rm -r net/replica-3/data");
    let restore = |key: &str| format!("member restore 3 --replica-key {key} --output net/replica-3 {AS_OPERATOR}");
    shell.fail(&restore("one.pub"), 4, "KeyUsedBefore");
    shell.succeed(&restore("two.pub"));
    network.restart_in(&shell, 3);
    network.kill(2);
    network.succeed("put key 2");
}

#[test]
fn r16_the_ceremony_takes_a_key_from_the_agent_only_once() {
    if !is_installed("ssh-agent") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (_agent, shell) = agent_with_keys(&Shell::new(folder.path()));
    let card = |options: &str| format!("ceremony card alpha --address 127.0.0.1:1 --replica-key {options}");
    assert_contains(shell.fail(&card("one"), 3, "Configuration"), "expected one line that begins with ssh-ed25519");
    assert_eq!(shell.succeed(&card("one.pub"))["created"].as_array().unwrap().len(), 3);
    assert_eq!(shell.script("cut -d' ' -f1,2 one.pub"), shell.read("alpha/replica/keys/signing.key").trim());
    assert_contains(shell.read("alpha/alpha.card"), &signing_key(&shell, "alpha/replica"));
    assert_eq!(shell.succeed(&card("one.pub"))["kept"].as_array().unwrap().len(), 3);
    shell.fail(&card("two.pub"), 6, "Exists");
    shell.fail(&card("one.pub --new-replica"), 4, "KeyUsedBefore");
    shell.succeed(&card("two.pub --new-replica"));
}
