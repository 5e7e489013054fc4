//! Tests of `pbft backup` with a repository in a directory. The rehearsal in `.ci/deep` uses an S3 server.

use crate::harness::{Network, Shell, assert_contains, command, eventually, is_installed};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const VERIFY: &str = "snapshot verify vault --genesis net/genesis.toml";
const UNENCRYPTED: &str = "backup run vault --home net/replica-0 --unencrypted";

/// Starts a cluster whose state has chunk files.
fn filled_network() -> (Network, Shell) {
    let network = Network::start(None);
    for number in 0..8 {
        let value = format!("secret-{number}").repeat(80_000);
        assert_eq!(network.json_with_input(&["put", &format!("key-{number}"), "-", "--timeout", "60s"], value.as_bytes()).0, 0);
    }
    network.succeed("status --wait-stable");
    let shell = network.shell();
    (network, shell)
}

/// On a busy machine, a replica may fail to confirm in time that it is current.
fn back_up(shell: &Shell, options: &str) -> Value {
    eventually("a current backup", || {
        let outcome = shell.line(&format!("backup run vault --home net/replica-0 -o json {options}")).json();
        assert!(outcome["ok"] == true || outcome["error"]["code"] == "StaleBackup", "{outcome}");
        Some(outcome).filter(|outcome| outcome["ok"] == true)
    })
}

fn manifest(backup: &Value) -> String {
    format!("vault/backups/{:08}.json", backup["number"].as_u64().unwrap())
}

/// The paths of a backup's objects whose file names begin with `prefix`.
fn objects(shell: &Shell, backup: &Value, prefix: &str) -> BTreeSet<String> {
    let manifest: Value = serde_json::from_str(&shell.read(&manifest(backup))).unwrap();
    let files = manifest["files"].as_object().unwrap().iter().filter(|(name, _)| name.starts_with(prefix));
    files.map(|(_, object)| format!("vault/objects/{}", object.as_str().unwrap())).collect()
}

#[test]
#[ignore = "a long scenario"]
fn encrypted_backups_share_their_chunks_expire_and_restore_in_one_command() {
    if !is_installed("age") {
        return;
    }
    let (mut network, shell) = filled_network();
    let [one, two] = ["one", "two"].map(|name| shell.script(&format!("age-keygen -o {name}.key; age-keygen -y {name}.key")));
    let first = back_up(&shell, &format!("--recipient {one}"));
    let second = back_up(&shell, &format!("--recipient {one}"));
    let chunks = objects(&shell, &first, "chunks/");
    assert!(chunks.len() > 1 && chunks == objects(&shell, &second, "chunks/"));
    let others =
        objects(&shell, &second, "").difference(&chunks).map(|path| shell.path(path).metadata().unwrap().len()).sum::<u64>();
    assert_eq!(second["uploaded_bytes"], others);
    assert_eq!(shell.script("grep -rl secret-1 vault || true"), "");
    let genesis = objects(&shell, &first, "genesis").pop_first().unwrap();
    shell.script(&format!("age --decrypt -i one.key {genesis} | cmp - net/genesis.toml"));
    assert_contains(shell.fail(&format!("{VERIFY} --identity two.key"), 3, "KeyUnavailable"), &one);
    assert_contains(shell.fail(UNENCRYPTED, 3, "Configuration"), "the repository is encrypted");
    assert_contains(shell.fail(&format!("{UNENCRYPTED} --recipient {one}"), 2, "Usage"), "contradict each other");

    // A new recipient must be able to read the old chunks too.
    let third = back_up(&shell, &format!("--recipient {one},{two} --keep 1 --keep-daily 0"));
    assert_eq!(shell.script("ls vault/backups/*"), manifest(&third));
    assert_eq!(shell.script("ls vault/objects/*").lines().map(str::to_owned).collect::<BTreeSet<_>>(), objects(&shell, &third, ""));
    shell.fail(&format!("{VERIFY} --backup {}", first["number"]), 1, "NoBackup");
    network.kill_all();
    shell.script("rm -r net/replica-*/data");
    let restored = shell.succeed("snapshot restore vault --identity two.key --home net/replica-3");
    assert_eq!((&restored["last_sequence"], &restored["learner"]), (&third["last_sequence"], &json!(true)));
    shell.succeed("backup fetch vault --output fetched --identity one.key");
    assert_eq!(shell.succeed("snapshot verify fetched --genesis fetched/genesis.toml")["state_root"], restored["state_root"]);
}

#[test]
#[ignore = "a long scenario"]
fn damage_in_the_repository_or_the_staging_directory_is_found_and_the_next_backup_is_whole() {
    let (_network, shell) = filled_network();
    let first = back_up(&shell, "--keep 1 --unencrypted");
    let object = objects(&shell, &first, "chunks/").pop_first().unwrap();
    shell.script(&format!(
        "for file in {object} net/replica-0/backup-staging/*/chunks/*; do echo rot | dd of=$file conv=notrunc; done"
    ));
    shell.succeed("backup check vault");
    assert_contains(shell.fail("backup check vault --read-data", 1, "Invalid"), &object);
    assert_contains(shell.fail(VERIFY, 1, "Invalid"), &object);
    shell.script(&format!("rm {object}"));
    assert_contains(shell.fail("backup check vault", 1, "Invalid"), &object);
    let second = back_up(&shell, "--keep 1 --unencrypted");
    assert_eq!(shell.succeed(VERIFY)["last_sequence"], second["last_sequence"]);

    shell.write(&manifest(&second), shell.read(&manifest(&second)).replace("genesis.toml", "../escaped"));
    shell.fail("backup fetch vault --output fetched", 1, "Invalid");
    assert_eq!(shell.script("ls"), "net\nvault");

    // Without a readable predecessor, a run trusts no stored object.
    shell.script(&format!("echo rot | dd of={object} conv=notrunc"));
    shell.succeed("put key value");
    shell.succeed("status --wait-stable");
    let third = shell.line(UNENCRYPTED);
    assert_eq!(third.code, 1);
    assert_contains(third.stderr, "it was damaged and has been deleted");
    assert!(shell.succeed(VERIFY)["last_sequence"].as_u64() > second["last_sequence"].as_u64());
}

#[test]
fn a_stale_or_failed_backup_fails_is_reported_and_displaces_nothing() {
    let mut network = Network::start(None);
    let shell = network.shell().with("PBFT_BACKUP_METRICS_FILE", "nightly.prom");
    assert_contains(shell.fail("backup run vault --home net/replica-0", 2, "Usage"), "give --recipient");
    assert!(!shell.path("vault").exists());
    assert_contains(shell.read("nightly.prom"), "pbft_backup_failed{backup=\"nightly\"} 1");
    let shell = shell.with("PBFT_BACKUP_UNENCRYPTED", "true");
    assert_contains(shell.fail("backup run unmounted/vault --home net/replica-0", 6, "Io"), "unmounted/vault");
    let samples = "pbft_backup_failed{backup=\"nightly\"} 1\npbft_backup_last_success_timestamp_seconds{backup=\"nightly\"} 0";
    assert_eq!(shell.script("grep -v '#' nightly.prom"), samples);
    shell.succeed("put key first");
    let good = back_up(&shell, "--keep 1");
    let reported = shell.read("nightly.prom");
    assert_contains(&reported, "pbft_backup_failed{backup=\"nightly\"} 0");

    network.kill(3);
    shell.succeed("put key value");
    shell.succeed("status --wait-stable");
    network.kill_all();
    for fate in ["it was stored", "was not stored"] {
        assert_contains(shell.fail("backup run vault --home net/replica-0 --keep 1 --keep-daily 0", 1, "StaleBackup"), fate);
    }
    assert_eq!(shell.read("nightly.prom"), reported.replace("} 0\n", "} 1\n"));
    assert_eq!(shell.succeed("backup check vault")["number"], good["number"]);
    shell.write(&manifest(&good), shell.read(&manifest(&good)).replace(good["time"].as_str().unwrap(), "2020-01-01T00:00:00Z"));
    shell.fail("backup check vault", 1, "StaleBackup");
}

#[test]
fn a_backup_that_would_fill_the_replicas_disk_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.succeed("testnet --replicas 4 --output net");
    shell.script("mkdir -p net/replica-0/data/chunks; cd net/replica-0/data/chunks; truncate -s 1T $(seq 1024)");
    assert_contains(shell.fail(UNENCRYPTED, 6, "Io"), "needs 1.00 PiB of free space");
    assert_eq!(shell.script("find vault net/replica-0/backup-staging -type f"), "");

    // A state in memory has no chunk files. Its larger snapshot and its journal count twice.
    let [older, newer] = [1, 2].map(|sequence| format!("snapshot-{sequence:020}.bin"));
    shell.script(&format!("cd net/replica-1/data; truncate -s 8T {older}; truncate -s 4T {newer} journal-00000009.log"));
    assert_contains(shell.fail("backup run vault --home net/replica-1 --unencrypted", 6, "Io"), "needs 24.00 TiB of free space");
}

#[test]
fn a_backup_number_is_refused_for_several_repositories() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.succeed("testnet --replicas 4 --output net");
    shell.script("mkdir -p one/backups one/objects; cp -r one two");
    let mut line = "recover one two --backup 1 --home net/operator --output next".to_owned();
    for (port, name) in (1..).zip(["alpha", "beta", "gamma", "delta"]) {
        shell.succeed(&format!("ceremony card {name} --address 127.0.0.1:{port}"));
        line.push_str(&format!(" --replica {name}/{name}.card"));
    }
    assert_contains(shell.fail(&line, 2, "Usage"), "--backup needs exactly one repository");
}

#[test]
fn an_interrupted_fetch_removes_its_directory_for_decrypted_files() {
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    // Nobody writes to the pipe, so the command waits for its key.
    shell.script("mkdir -p vault/backups vault/objects parent; mkfifo key");
    let arguments = ["backup", "fetch", "vault", "--output", "parent/fetched", "--identity", "key"];
    let mut fetch = command().current_dir(folder.path()).args(arguments).spawn().unwrap();
    eventually("the temporary directory", || shell.path("parent").read_dir().unwrap().next().map(drop));
    shell.script(&format!("kill -TERM {}", fetch.id()));
    assert_eq!((fetch.wait().unwrap().code(), shell.script("ls -A parent")), (Some(130), String::new()));
}

#[test]
#[ignore = "a long scenario"]
fn lost_objects_are_reported_for_every_backup_and_made_up_for_by_the_next_backup_or_another_source() {
    if !is_installed("age") {
        return;
    }
    let (network, shell) = filled_network();
    let recipient = format!("--recipient {}", shell.script("age-keygen -o one.key; age-keygen -y one.key"));
    let first = back_up(&shell, &recipient);
    let chunks = Vec::from_iter(objects(&shell, &first, "chunks/"));
    shell.script(&format!("cp -r vault other; truncate -s 9 {}; rm {}", chunks[0], chunks[1].replace("vault", "other")));
    assert_contains(shell.fail("backup check vault", 1, "Invalid"), &chunks[0]);
    let recover =
        format!("recover vault other --identity one.key {} --output next --home net/operator", network.successor_replicas());
    assert_eq!(shell.succeed(&recover)["sequence"], first["last_sequence"]);
    let shown = shell.line("proposal show next/proposal.toml").stderr;
    ["MAY BE LOST", "has access again"].iter().for_each(|words| assert_contains(&shown, words));

    back_up(&shell, &recipient);
    assert!(!shell.path(&chunks[0]).exists());
    shell.succeed("backup check vault --read-data");
    shell.succeed(&format!("{VERIFY} --identity one.key --backup {}", first["number"]));
    shell.script(&format!("echo rot | dd of={} conv=notrunc", objects(&shell, &first, "backup.bin").pop_first().unwrap()));
    assert_contains(
        shell.fail("backup check vault --read-data", 1, "Invalid"),
        &format!("cannot be restored: {}.", first["number"]),
    );
}
