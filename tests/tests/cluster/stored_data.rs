//! Data written by release a0b3830 opens whole. `tests/fixtures/write` says what the archive holds.

use pbft_localnet::Process;
use pbft_tests::{eventually, free_port, pbft, pbftd};
use serde_json::Value;
use std::fs;
use std::process::Command;
use tempfile::TempDir;

/// An unpacked copy of the archive.
struct Stored(TempDir);

impl Stored {
    /// Unpacks the archive, and moves its network to free ports.
    fn unpack() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/a0b3830.tar.xz");
        assert!(Command::new("tar").args(["-xJpf", archive]).current_dir(&folder).status().unwrap().success());
        let addresses = [(); 4].map(|()| free_port());
        for home in ["replica-0", "replica-1", "replica-2", "replica-3", "client-0", "operator"] {
            let path = folder.path().join("net").join(home).join("config.toml");
            // In two passes, because a free port may be one of the old ones.
            let marked = fs::read_to_string(&path).unwrap().replace("127.0.0.1:1750", "REPLICA-");
            let config = (0..4).fold(marked, |text, id| text.replace(&format!("REPLICA-{id}"), &addresses[id].to_string()));
            fs::write(path, config).unwrap();
        }
        Self(folder)
    }

    /// Runs `pbft` in the folder, and returns its JSON output. The command must succeed.
    fn pbft(&self, arguments: &str) -> Value {
        let mut command = pbft();
        command.args(arguments.split(' ')).args(["-o", "json"]).current_dir(&self.0);
        let output = command.env("PBFT_HOME", "net/client-0").env("PBFT_TIMEOUT", "90s").output().unwrap();
        assert!(output.status.success(), "pbft {arguments}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The output that the release gave.
    fn expected(&self, name: &str) -> Value {
        serde_json::from_slice(&fs::read(self.0.path().join(format!("expected/{name}.json"))).unwrap()).unwrap()
    }

    /// Asserts that a command prints everything that the release printed.
    fn assert_output(&self, arguments: &str, name: &str) {
        let (actual, expected) = (self.pbft(arguments), self.expected(name));
        assert!(includes(&actual, &expected), "pbft {arguments}\nprints   {actual}\nexpected {expected}");
    }

    /// Starts the replicas.
    fn start(&self) -> Vec<Process> {
        let start = |id| {
            let home = self.0.path().join(format!("net/replica-{id}"));
            Process::spawn(pbftd().args(["start", "--home"]).arg(&home), home.join("log")).unwrap()
        };
        (0..4).map(start).collect()
    }
}

/// Whether `actual` has all of `expected`. Later releases may add keys, and reword the sentence under `reason`.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(key, value)| actual.get(key).is_some_and(|actual| key == "reason" || includes(actual, value)))
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len() && actual.iter().zip(expected).all(|(actual, expected)| includes(actual, expected))
        }
        _ => actual == expected,
    }
}

#[test]
fn the_genesis_journals_and_evidence_read_as_they_did() {
    let stored = Stored::unpack();
    stored.assert_output("genesis show net/genesis.toml", "genesis");
    stored.assert_output("evidence verify proof.evidence --genesis net/genesis.toml", "proof");
    stored.assert_output("journal verify unused", "journal-unused");
    for id in 0..4 {
        stored.assert_output(&format!("journal verify net/replica-{id}"), &format!("journal-replica-{id}"));
    }
}

#[tokio::test]
async fn the_backup_verifies_and_restores() {
    let stored = Stored::unpack();
    stored.assert_output("snapshot verify backup.snapshot --genesis net/genesis.toml", "backup");
    let home = stored.0.path().join("net/replica-2");
    fs::remove_dir_all(home.join("data")).unwrap();
    stored.pbft("snapshot restore backup.snapshot --home net/replica-2");

    // No peer is running, so the replica can have its state only from the backup.
    let replica = Process::spawn(pbftd().args(["start", "--rejoin", "--home"]).arg(&home), home.join("log")).unwrap();
    eventually("the restored replica is ready", async || replica.log().contains("event=\"ready\"").then_some(())).await;
    stored.pbft("snapshot save net/replica-2 restored.snapshot");
    stored.assert_output("snapshot verify restored.snapshot --genesis net/genesis.toml", "backup");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_homes_start_with_all_their_data_and_accept_writes() {
    let stored = Stored::unpack();
    let mut replicas = stored.start();
    let (range, expected) = (stored.pbft("range  --all"), stored.expected("range"));
    assert!(includes(&range["kvs"], &expected["kvs"]), "{range}");
    stored.assert_output("client list --home net/operator", "clients");
    let evidence = stored.expected("evidence");
    eventually("the stored evidence is listed", async || includes(&stored.pbft("evidence list"), &evidence).then_some(())).await;

    // With one replica down, a write needs the votes of all three others. The release's last revision was 42.
    stored.pbft("status --wait-stable");
    replicas[0].kill();
    assert_eq!(stored.pbft("put new value")["revision"], 43);
}

#[tokio::test(flavor = "multi_thread")]
async fn r22_the_released_cluster_evicts_its_liar_and_keeps_its_id_and_data() {
    let stored = Stored::unpack();
    let mut replicas = stored.start();
    stored.pbft("status --wait-stable");
    replicas[0].kill();
    let keys = pbft().args("keygen --replica --output new --join net/replica-0".split(' ')).current_dir(&stored.0).output();
    fs::write(stored.0.path().join("new.toml"), keys.unwrap().stdout).unwrap();
    assert_eq!(stored.pbft("member replace 0 --with new.toml --home net/operator")["epoch"], 1);
    let home = stored.0.path().join("new");
    let _newcomer = Process::spawn(pbftd().args(["start", "--home"]).arg(&home), home.join("log")).unwrap();
    let is_voting = || matches!(stored.pbft("status")["replicas"][0]["role"].as_str(), Some("primary" | "backup"));
    eventually("the newcomer votes", async || is_voting().then_some(())).await;

    replicas[1].kill();
    assert!(includes(&stored.pbft("range  --all")["kvs"], &stored.expected("range")["kvs"]));
    assert_eq!(stored.pbft("put new value")["revision"], 43);
    assert_eq!(stored.pbft("member list")["cluster_id"], stored.expected("genesis")["cluster_id"]);
}

#[test]
fn the_released_cluster_switches_to_service_version_2_and_keeps_its_values_and_revisions() {
    let stored = Stored::unpack();
    let mut replicas = stored.start();
    stored.pbft("status --wait-stable");
    assert_eq!(stored.pbft("change version --service 2 --home net/operator")["epoch"], 1);
    assert!(includes(&stored.pbft("range  --all")["kvs"], &stored.expected("range")["kvs"]));
    assert_eq!(stored.pbft("put new first")["revision"], 43);
    stored.pbft("put new second");

    replicas.iter_mut().for_each(Process::kill);
    let _replicas = stored.start();
    assert_eq!(stored.pbft("get new --rev 43")["value"], "first");
    assert_eq!(stored.pbft("del new --prefix")["revision"], 45);
    assert!(includes(&stored.pbft("range  --all")["kvs"], &stored.expected("range")["kvs"]));
    let members = stored.pbft("member list");
    assert_eq!((&members["cluster_id"], &members["service_version"]), (&stored.expected("genesis")["cluster_id"], &2.into()));
}
