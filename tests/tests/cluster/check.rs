//! `pbftd check` refuses each home that a start refuses, with the same message and exit code, and changes no home.

use crate::stored_data::Stored;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{Checkpoint, ReplicaId, SequenceNumber, Signer, codec};
use pbft_node::{Home, NEXT_KEY_FILES, initialise_data};
use pbft_os::write_secret_key;
use pbft_protocol::agreement::{Alarm, Record};
use pbft_storage::{FileDisk, Journal, Snapshots};
use pbft_tests::{eventually, free_port, pbft, pbftd};
use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::SystemTime;

/// The size and modification time of everything below `path`.
fn listing(path: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let metadata = fs::metadata(path).unwrap();
    let inside = fs::read_dir(path).into_iter().flatten().flat_map(|entry| listing(&entry.unwrap().path()));
    inside.chain([(path.to_owned(), (metadata.len(), metadata.modified().unwrap()))]).collect()
}

fn edit(file: PathBuf, change: impl FnOnce(String) -> String) {
    fs::write(&file, change(fs::read_to_string(&file).unwrap())).unwrap();
}

fn append_record(home: &Path, record: &[u8]) {
    let identity = Home::load(home).unwrap().data_identity().unwrap();
    let (mut journal, _) = Journal::open(FileDisk::open(&home.join("data")).unwrap(), &identity, |_, _| {}).unwrap();
    journal.commit(&[record]).unwrap();
}

/// Appends a record that is signed for the first epoch to a journal that has left it.
fn append_invalid_signature(path: &Path) {
    let home = Home::load(path).unwrap();
    let (replica, domain) = (home.config.replica, *home.chain().unwrap().head().history().last().unwrap().domain());
    let checkpoint = Checkpoint { sequence: SequenceNumber(640), digest: Digest::ZERO, replica };
    let signed = Signer::new(replica, domain, home.signing_key).sign(checkpoint);
    append_record(path, &codec::encode(&Record::Checkpoint(signed.into_inner())));
}

/// Changes the state in the newest snapshot, and gives the file valid checksums.
fn forge_snapshot(home: &Path) {
    let identity = Home::load(home).unwrap().data_identity().unwrap();
    let mut snapshots = Snapshots::open(FileDisk::open(&home.join("data")).unwrap(), &identity).unwrap();
    let mut snapshot = snapshots.load_newest().unwrap().unwrap();
    snapshot.chunks[0].push(0);
    snapshots.save(snapshot.sequence, &snapshot.header, snapshot.chunks).unwrap();
}

fn replace_journal(home: &Path) {
    fs::remove_dir_all(home.join("data")).unwrap();
    initialise_data(home, Digest::ZERO, Home::load(home).unwrap().signing_key.public()).unwrap();
}

fn require_newer_store(home: &Path) {
    edit(home.join("genesis.toml"), |text| text.replace("(store 2,", "(store 99,"));
    replace_journal(home);
}

fn replace_by_directory(file: PathBuf) {
    fs::remove_file(&file).unwrap();
    fs::create_dir(file).unwrap();
}

fn set_tcp(home: &Path, settings: &str) {
    edit(home.join("config.toml"), |text| format!("{text}\n[tcp]\n{settings}\n"));
}

const ONE_PORT_TWICE: &str = "listen = '0.0.0.0:1'\nlisten_clients = '[::1]:1'";

const FOUNDER: &str = "net/replica-1";
const ROTATED: &str = "net/replica-2";
const SUCCESSOR: &str = "../successor/net/replica-0";

/// A valid home, a change that breaks it, and words of the resulting error.
type Case = (&'static str, fn(&Path), &'static str);

const CASES: [Case; 16] = [
    (SUCCESSOR, |home| fs::remove_file(home.join("initial-state")).unwrap(), "the file that pbft recover wrote"),
    (SUCCESSOR, |home| fs::write(home.join("initial-state"), "").unwrap(), "initial-state, offset 0"),
    (SUCCESSOR, |home| _ = fs::copy(home.join("../backup.snapshot"), home.join("initial-state")).unwrap(), "not the state"),
    (FOUNDER, |home| edit(home.join("config.toml"), |text| text + "[network]\nmin_bandwidth = true\n"), "config.toml"),
    (FOUNDER, |home| fs::write(home.join("keys/signing.next.key"), "text").unwrap(), "signing.next.key"),
    (FOUNDER, |home| fs::write(home.join("hand-offs"), "text").unwrap(), "hand-offs"),
    (FOUNDER, |home| append_record(home, &[0xff; 9]), "does not decode"),
    (FOUNDER, append_invalid_signature, "written under another genesis, or altered"),
    (FOUNDER, forge_snapshot, "Move it away"),
    (FOUNDER, require_newer_store, "upgrade it first"),
    (FOUNDER, |home| replace_by_directory(home.join("data/LOCK")), "cannot open and lock"),
    (FOUNDER, |home| fs::write(home.join("data/journal-00000099.log"), "text").unwrap(), "journal-00000099.log, offset 0"),
    (ROTATED, |home| fs::write(home.join("data/journal-00000099.log"), "text").unwrap(), "journal-00000099.log, offset 0"),
    (ROTATED, forge_snapshot, "Move it away"),
    (ROTATED, |home| set_tcp(home, ONE_PORT_TWICE), "have the same TCP port"),
    (ROTATED, |home| set_tcp(home, "listen = '127.0.0.1:1'\nlisten_clients = '127.0.0.1:1'"), "have the same TCP port"),
];

#[test]
#[ignore = "a long scenario"]
fn check_and_start_refuse_the_same_homes_in_the_same_words() {
    let stored = Stored::unpack("89946c9", "later");
    for (valid, damage, words) in CASES {
        let home = stored.copy(valid, "home");
        stored.copy(&format!("{FOUNDER}/config.toml"), "home/config.toml");
        edit(home.join("config.toml"), |text| text.replace("replica = 1", &format!("replica = {}", &valid[valid.len() - 1..])));
        damage(&home);
        let before = listing(&home);
        let (code, message) = stored.run("pbftd check --home home");
        assert!(code != 0 && message.contains(words), "{words}: exit code {code}: {message}");
        assert_eq!(listing(&home), before, "{words}");
        stored.assert_exit("pbftd start --home home", code, &message);
    }
}

#[test]
fn check_passes_and_leaves_alone_the_homes_that_a_start_would_tidy() {
    let stored = Stored::unpack("89946c9", "later");
    let leave_files = |home: &Path| {
        for file in ["journal-00000001.log", "journal-00000011.tmp", "snapshot-1.bin.tmp", "transfer-00000000000000000001.bin"] {
            fs::write(home.join("data").join(file), "left over").unwrap();
        }
    };
    let changes: [fn(&Path); 3] = [leave_files, replace_journal, |home| fs::remove_file(home.join("data/LOCK")).unwrap()];
    for (valid, change) in [ROTATED, FOUNDER, SUCCESSOR].into_iter().zip(changes) {
        let home = stored.copy(valid, "home");
        change(&home);
        let before = listing(&home);
        stored.assert_exit("pbftd check --home home --listen 127.0.0.1:0", 0, "home is");
        assert_eq!(listing(&home), before);
    }
}

#[test]
fn check_says_that_it_has_not_examined_the_data_of_a_running_replica() {
    let stored = Stored::unpack("89946c9", "later");
    let _lock = FileDisk::open(&stored.folder.join(FOUNDER).join("data")).unwrap();
    stored.assert_exit(&format!("pbftd check --home {FOUNDER}"), 0, "data was not examined, because the replica is running");
}

#[test]
fn check_finds_ports_that_collide_while_the_replica_runs() {
    let stored = Stored::unpack("89946c9", "later");
    let home = stored.copy(ROTATED, "home");
    let _lock = FileDisk::open(&home.join("data")).unwrap();
    for command in ["check", "start"] {
        let line = format!("pbftd {command} --home home --listen 0.0.0.0:1 --listen-clients 127.0.0.1:1");
        stored.assert_exit(&line, 3, "listen and listen_clients must be different ports");
    }
    set_tcp(&home, ONE_PORT_TWICE);
    stored.assert_exit("pbftd check --home home", 3, "tcp.listen and tcp.listen_clients have the same TCP port");
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "a long scenario"]
fn check_tells_the_ports_of_the_running_replica_from_those_of_other_processes() {
    let stored = Stored::unpack("89946c9", "later");
    let home = stored.copy(ROTATED, "home");
    let occupant = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = occupant.local_addr().unwrap();
    set_tcp(&home, &format!("listen = '{address}'"));
    let in_use = format!("TCP address {address} (tcp.listen) is already in use");
    let warns = || {
        let (code, output) = stored.run("pbftd check --home home");
        assert_eq!(code, 0, "{output}");
        output.contains(&in_use)
    };
    stored.assert_exit("pbftd check --home home", 6, &in_use);
    stored.assert_exit("pbftd start --home home", 6, &in_use);

    let _lock = FileDisk::open(&home.join("data")).unwrap();
    assert!(!warns(), "the process that holds the lock has the port");
    let mut other = Command::new("cat").stdin(Stdio::piped()).stdout(OwnedFd::from(occupant)).spawn().unwrap();
    assert!(warns(), "another process has the port");
    // An id from another container names an unrelated process, so it counts only if that process holds the lock.
    fs::write(home.join("data/LOCK"), parent_id().to_string()).unwrap();
    assert!(!warns());
    other.wait().unwrap();
}

#[test]
fn check_predicts_that_a_start_completes_an_interrupted_rotation() {
    let stored = Stored::unpack("89946c9", "later");
    let home = stored.copy(ROTATED, "home");
    // The journal has the change, but the key files are those from before it.
    for (name, next) in ["signing.key", "transport.key"].into_iter().zip(NEXT_KEY_FILES) {
        let present = home.join("keys").join(name);
        fs::rename(&present, home.join("keys").join(next)).unwrap();
        write_secret_key(&present, &SecretKey::generate().unwrap()).unwrap();
    }
    let assert_predicted = || {
        let before = listing(&home);
        let (code, output) = stored.run("pbftd check --home home");
        assert!(code == 0 && output.contains("replica 2 of 4") && output.contains("a start switches to the new keys"), "{output}");
        assert!(!output.contains("never votes") && !output.contains("will stop"), "{output}");
        assert_eq!(listing(&home), before);
    };
    assert_predicted();
    let lock = FileDisk::open(&home.join("data")).unwrap();
    assert_predicted();
    drop(lock);
    fs::rename(home.join("keys/signing.next.key"), home.join("keys/signing.key")).unwrap();
    assert_predicted();
}

#[test]
#[ignore = "a long scenario"]
fn check_predicts_that_a_newcomer_waits_while_no_replica_answers() {
    let stored = Stored::unpack("89946c9", "later");
    stored.pbft(&format!("keygen --replica --output new --join net/client-0 --listen {}", free_port()));
    stored.assert_exit("pbftd check --home new", 0, "A start would wait for them");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_newcomer_outlasts_an_outage_at_its_first_start_and_then_joins() {
    let stored = Stored::unpack("89946c9", "later");
    let replicas = stored.start();
    stored.pbft("status --wait-stable");
    let address = free_port();
    let keygen = format!("keygen --replica --output new --join net/client-0 --listen {address}");
    let keys = pbft().args(keygen.split(' ')).current_dir(&stored.folder).output();
    fs::write(stored.folder.join("new.toml"), keys.unwrap().stdout).unwrap();
    stored.pbft(&format!("member add new.toml --address {address} --home net/operator"));
    drop(replicas);

    let mut newcomer = stored.start_home("new");
    eventually("the newcomer waits", async || newcomer.log().find("join_waiting")).await;
    assert_eq!(newcomer.exit_status(), None);
    let _replicas = stored.start();
    eventually("the newcomer is ready", async || (stored.run("pbftd healthcheck --home new").0 == 0).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn check_ends_with_the_verdict_that_a_removed_replica_can_run_no_more() {
    let stored = Stored::unpack("89946c9", "later");
    let mut replicas = stored.start();
    stored.pbft("status --wait-stable");
    let keygen = format!("keygen --replica --output new --join net/client-0 --listen {}", free_port());
    let keys = pbft().args(keygen.split(' ')).current_dir(&stored.folder).output();
    fs::write(stored.folder.join("new.toml"), keys.unwrap().stdout).unwrap();
    stored.pbft("member replace 3 --with new.toml --home net/operator");
    eventually("the removed replica exits", async || replicas[3].exit_status()).await;

    let checked = pbftd().args(["check", "--home", "net/replica-3"]).current_dir(&stored.folder).output().unwrap();
    let verdict = str::from_utf8(&checked.stdout).unwrap().lines().last();
    let expected = "net/replica-3 can no longer run a member of this cluster";
    assert_eq!((checked.status.code(), verdict), (Some(0), Some(expected)), "{checked:?}");
}

#[test]
fn check_only_warns_of_a_repeated_address_because_a_start_accepts_it() {
    let stored = Stored::unpack("89946c9", "later");
    let home = stored.copy(ROTATED, "home");
    let replicas = Home::read_config(&home).unwrap().replicas;
    edit(home.join("config.toml"), |text| text.replace(&replicas[0], &replicas[1]));
    stored.assert_exit("pbftd check --home home", 0, "twice, so one of those replicas cannot be reached");
}

#[test]
fn check_warns_of_a_replica_that_would_start_without_voting() {
    let stored = Stored::unpack("89946c9", "later");
    append_record(&stored.folder.join(FOUNDER), &codec::encode(&Record::Halted(Alarm::RolledBack(ReplicaId(2)))));
    stored.assert_exit(&format!("pbftd check --home {FOUNDER}"), 0, "the replica has halted, and will start without voting");
}

#[test]
fn check_refuses_a_build_that_could_not_take_over_from_the_running_replica() {
    let stored = Stored::unpack("89946c9", "later");
    let home = stored.copy(FOUNDER, "home");
    require_newer_store(&home);
    let _lock = FileDisk::open(&home.join("data")).unwrap();
    stored.assert_exit("pbftd check --home home", 3, "upgrade it first");
}

#[test]
fn a_check_starts_the_program_and_names_it_without_its_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("ledger.sh");
    fs::write(&script, r#"echo '{"hello": {"protocol": 1, "service": "ledger", "version": 2}}'; read line"#).unwrap();
    let testnet = ["testnet", "--replicas", "4", "--output", "net", "--service", "env TOKEN=sesame sh ledger.sh"];
    assert!(pbft().args(testnet).current_dir(folder.path()).output().unwrap().status.success());
    let run = |command| {
        let options = [command, "--listen", "127.0.0.1:0", "--home"];
        pbftd().args(options).arg(folder.path().join("net/replica-0")).output().unwrap()
    };
    let checked = run("check");
    let started = "started the program `env ... sh ledger.sh`, which runs the service \"ledger\" up to version 2";
    assert_eq!((checked.status.code(), str::from_utf8(&checked.stdout).unwrap().lines().next()), (Some(0), Some(started)));

    edit(script, |text| text.replace("ledger", "auction"));
    let refusal = "pbftd: cannot use the program `env ... sh ledger.sh`: the program is the service \"auction\", but the genesis names \"ledger\"\n";
    let refused = run("check");
    assert_eq!((refused.status.code(), str::from_utf8(&refused.stderr).unwrap()), (Some(3), refusal));
}
