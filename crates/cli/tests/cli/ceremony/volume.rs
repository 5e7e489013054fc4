//! `pbft volume`: a key gets a journal on one volume, once.

use super::{CARDS, Founders, adopt};
use crate::harness::{Shell, assert_contains};

/// Puts the files of a replica's secret into a volume's `keys/`.
fn mount_secret(shell: &Shell, volume: &str) {
    shell.script(&format!("mkdir -p {volume}/keys; cp -p alpha/replica/keys/* alpha/replica/*.toml {volume}/keys"));
}

fn volume_id(shell: &Shell, volume: &str) -> String {
    mount_secret(shell, volume);
    let message = shell.fail(&format!("volume prepare --home {volume}"), 3, "NoJournal");
    message.split_once("pbft volume grant ").unwrap().1[..40].to_owned()
}

#[test]
fn r16_a_replica_that_loses_its_volume_gets_no_second_journal() {
    let (_founders, shell) = Founders::new("replica");
    shell.succeed(&format!("ceremony combine {CARDS} --open"));
    shell.succeed(&adopt(&shell, "cluster.toml", "alpha"));
    let (first, second) = (volume_id(&shell, "first"), volume_id(&shell, "second"));
    assert_eq!(volume_id(&shell, "first"), first);
    shell.fail(&format!("volume grant {}{} --home alpha/replica", &first[..32], &second[32..]), 2, "Usage");
    for _ in 0..2 {
        shell.succeed(&format!("volume grant {first} --home alpha/replica"));
        mount_secret(&shell, "first");
        shell.succeed("volume prepare --home first");
    }
    let has_journal = |home| pbft_node::Home::load(&shell.path(home)).unwrap().check_data().is_ok();
    assert_eq!(["first", "second", "alpha/replica"].map(has_journal), [true, false, false]);

    shell.fail(&format!("volume grant {second} --home alpha/replica"), 3, "NoJournal");
    shell.script("cp beta/replica/keys/* first/keys");
    shell.fail("volume prepare --home first", 3, "Foreign");
    mount_secret(&shell, "first");
    mount_secret(&shell, "second");
    shell.script("rm -r first/data");
    for volume in ["first", "second"] {
        assert_contains(shell.fail(&format!("volume prepare --home {volume}"), 3, "NoJournal"), "replace the replica");
        assert!(!has_journal(volume));
    }
}

#[test]
fn r16_a_replica_that_has_run_cannot_grant_an_empty_journal() {
    let (founders, shell) = Founders::new("replica,client");
    shell.succeed(&format!("ceremony combine {CARDS} --open"));
    let mut network = founders.start(&shell);
    network.kill(3);
    shell.succeed("put key value --home alpha/client");
    network.kill_all();
    let grant = format!("volume grant {} --home alpha/replica", volume_id(&shell, "volume"));
    assert_contains(shell.fail(&grant, 3, "NoJournal"), "may have voted");
    shell.succeed("journal verify alpha/replica");
}
