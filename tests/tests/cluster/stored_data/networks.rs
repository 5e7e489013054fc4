//! Each release's test networks: one in its first epoch, one in a later epoch, and that one's successor.

use super::{Stored, includes};
use pbft_localnet::Process;
use pbft_tests::{eventually, pbft, pbftd};
use serde_json::json;
use std::fs;

const RELEASES: [&str; 4] = ["a0b3830", "89946c9", "d2c7fe8", "d33dcdb"];
/// The releases whose archives have the directories `later` and `successor`.
const WITH_EPOCHS: [&str; 3] = ["89946c9", "d2c7fe8", "d33dcdb"];
/// The release and the directory of each network that has a backup and evidence.
const NETWORKS: [(&str, &str); 7] = [
    ("a0b3830", "."),
    ("89946c9", "."),
    ("89946c9", "later"),
    ("d2c7fe8", "."),
    ("d2c7fe8", "later"),
    ("d33dcdb", "."),
    ("d33dcdb", "later"),
];

#[test]
fn the_genesis_journals_and_evidence_read_as_they_did() {
    for (release, part) in NETWORKS {
        let stored = Stored::unpack(release, part);
        stored.assert_output("genesis show net/genesis.toml", "genesis");
        stored.assert_output("evidence verify proof.evidence --genesis net/genesis.toml", "proof");
        if part == "." {
            stored.assert_output("journal verify unused", "journal-unused");
        }
        for id in 0..4 {
            stored.assert_output(&format!("journal verify net/replica-{id}"), &format!("journal-replica-{id}"));
        }
    }
}

#[tokio::test]
#[ignore = "a long scenario"]
async fn the_backup_verifies_and_restores() {
    for (release, part) in NETWORKS {
        let stored = Stored::unpack(release, part);
        stored.assert_output("snapshot verify backup.snapshot --genesis net/genesis.toml", "backup");
        let home = stored.folder.join("net/replica-2");
        fs::remove_dir_all(home.join("data")).unwrap();
        stored.pbft("snapshot restore backup.snapshot --home net/replica-2");

        // No peer is running, so the replica can have its state only from the backup.
        let replica = Process::spawn(pbftd().args(["start", "--rejoin", "--home"]).arg(&home), home.join("log")).unwrap();
        eventually("the restored replica is ready", async || replica.log().contains("event=\"ready\"").then_some(())).await;
        // Without peers, a running replica cannot confirm that its backup is current.
        drop(replica);
        stored.pbft("snapshot save net/replica-2 restored.snapshot");
        stored.assert_output("snapshot verify restored.snapshot --genesis net/genesis.toml", "backup");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_homes_start_with_all_their_data_and_accept_writes() {
    for release in RELEASES {
        let stored = Stored::unpack(release, ".");
        let mut replicas = stored.start();
        stored.assert_entries();
        stored.assert_output("client list --home net/operator", "clients");
        let evidence = stored.expected("evidence");
        eventually("the stored evidence is listed", async || includes(&stored.pbft("evidence list"), &evidence).then_some(()))
            .await;

        // With one replica down, a write needs the votes of all three others. The release's last revision was 42.
        stored.pbft("status --wait-stable");
        replicas[0].kill();
        assert_eq!(stored.pbft("put new value")["revision"], 43);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r22_the_released_cluster_evicts_its_liar_and_keeps_its_id_and_data() {
    for release in RELEASES {
        let stored = Stored::unpack(release, ".");
        let mut replicas = stored.start();
        stored.pbft("status --wait-stable");
        replicas[0].kill();
        let keys =
            pbft().args("keygen --replica --output new --join net/replica-0".split(' ')).current_dir(&stored.folder).output();
        fs::write(stored.folder.join("new.toml"), keys.unwrap().stdout).unwrap();
        assert_eq!(stored.pbft("member replace 0 --with new.toml --home net/operator")["epoch"], 1);
        let home = stored.folder.join("new");
        let _newcomer = Process::spawn(pbftd().args(["start", "--home"]).arg(&home), home.join("log")).unwrap();
        let is_voting = || matches!(stored.pbft("status")["replicas"][0]["role"].as_str(), Some("primary" | "backup"));
        eventually("the newcomer votes", async || is_voting().then_some(())).await;

        replicas[1].kill();
        stored.assert_entries();
        assert_eq!(stored.pbft("put new value")["revision"], 43);
        assert_eq!(stored.pbft("member list")["cluster_id"], stored.expected("genesis")["cluster_id"]);
    }
}

#[test]
#[ignore = "a long scenario"]
fn the_released_cluster_switches_to_service_version_2_and_keeps_its_values_and_revisions() {
    let stored = Stored::unpack("a0b3830", ".");
    let mut replicas = stored.start();
    stored.pbft("status --wait-stable");
    assert_eq!(stored.pbft("change version --service-version 2 --home net/operator")["epoch"], 1);
    stored.assert_entries();
    assert_eq!(stored.pbft("put new first")["revision"], 43);
    stored.pbft("put new second");

    replicas.iter_mut().for_each(Process::kill);
    let _replicas = stored.start();
    assert_eq!(stored.pbft("get new --rev 43")["value"], "first");
    assert_eq!(stored.pbft("del new --prefix")["revision"], 45);
    stored.assert_entries();
    let members = stored.pbft("member list");
    assert_eq!((&members["cluster_id"], &members["service_version"]), (&stored.expected("genesis")["cluster_id"], &2.into()));
}

#[test]
fn the_receipt_the_proposals_and_evidence_as_text_read_as_they_did() {
    for release in WITH_EPOCHS {
        let stored = Stored::unpack(release, "later");
        stored.assert_output("receipt verify colour.receipt --genesis net/genesis.toml", "receipt");
        stored.assert_output("proposal show proposal.toml --genesis net/genesis.toml", "proposal");
        stored.assert_output("evidence verify proof.txt --genesis net/genesis.toml", "proof");
        let stored = Stored { folder: stored.folder.with_file_name("successor"), ..stored };
        stored.assert_output("proposal show recovered/proposal.toml --genesis ../later/net/genesis.toml", "proposal");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r22_homes_in_a_later_epoch_keep_their_history_leases_names_and_pending_change() {
    for release in WITH_EPOCHS {
        let stored = Stored::unpack(release, "later");
        let _replicas = stored.start();
        stored.assert_entries();
        let (members, expected) = (stored.pbft("member list"), stored.expected("members"));
        assert_eq!((&members["configuration"], &members["quota_bytes"]), (&expected["configuration"], &json!(64 << 20)));
        stored.assert_output("client list --home net/operator", "clients");
        let evidence = stored.expected("evidence");
        eventually("the stored evidence is listed", async || includes(&stored.pbft("evidence list"), &evidence).then_some(()))
            .await;
        assert_eq!(stored.pbft("get colour --rev 3")["value"], "green");

        // The client's earlier requests are far ahead of its clock. A floor that seems learned in the future would be ignored.
        let floor = stored.folder.join("net/client-1/timestamp-floor");
        fs::write(&floor, format!("{} 0\n", fs::read_to_string(&floor).unwrap().rsplit_once(' ').unwrap().0)).unwrap();
        assert_eq!(stored.pbft("put new value --home net/client-1")["revision"], 7);
        stored.pbft(&format!("lease revoke {}", stored.expected("lease")["lease"].as_str().unwrap()));
        assert_eq!(stored.pbft("range held --from-key")["kvs"][0]["key"], "new", "the key of the lease is gone");

        stored.pbft("status --wait-stable");
        assert_eq!(stored.pbft("proposal submit proposal.toml")["epoch"], 3);
        let next_key = stored.folder.join("net/replica-1/keys/signing.next.key");
        eventually("replica 1 switches to the keys that waited", async || (!next_key.exists()).then_some(())).await;
    }
}

#[test]
#[ignore = "a long scenario"]
fn r22_the_successor_starts_from_its_initial_state() {
    for release in WITH_EPOCHS {
        let stored = Stored::unpack(release, "successor");
        let _replicas = stored.start();
        stored.assert_entries();
        let revision = stored.expected("range")["revision"].as_u64().unwrap();
        assert_eq!(stored.pbft("put new value")["revision"], revision + 1);
    }
}
