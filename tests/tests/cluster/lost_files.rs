//! Every tool notices a lost file of a data directory, and `pbft recover` claims only what its sources show.

use crate::start::{CONFIGURATION, IO, NO};
use crate::stored_data::Stored;
use pbft_localnet::Process;
use pbft_message::{Epoch, codec};
use pbft_node::{Home, rejoin};
use pbft_protocol::agreement::Record;
use pbft_replica::read_hand_offs;
use pbft_storage::{END_FILE, FileDisk, Journal, is_segment, is_snapshot};
use pbft_tests::{Network, Plan, eventually, pbft, pbftd, put_command};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

/// The files in a home's data directory whose names match, in ascending order.
fn files(home: &Path, matches: fn(&str) -> bool) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(home.join("data")).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| matches(file.file_name().unwrap().to_str().unwrap()));
    files.sort();
    files
}

fn remove(home: &Path, matches: fn(&str) -> bool) {
    files(home, matches).iter().for_each(|file| fs::remove_file(file).unwrap());
}

/// Zeroes the newest segment from its last frame with records on. The seal after that frame takes one sector.
fn zero_tail(home: &Path) {
    let newest = files(home, is_segment).pop().unwrap();
    let mut bytes = fs::read(&newest).unwrap();
    let seal = bytes.iter().rposition(|byte| *byte != 0).unwrap() / 512 * 512;
    bytes[seal - 512..].fill(0);
    fs::write(newest, bytes).unwrap();
}

/// Runs `pbft recover` into the new directory `output`, for the replicas in `new-0` to `new-3`.
fn recover(stored: &Stored, sources: &str, output: &str) -> Value {
    for name in (0..4).map(|id| format!("new-{id}")).filter(|name| !stored.folder.join(name).exists()) {
        let keys = stored.pbft(&format!("keygen --replica --output {name}"));
        fs::write(stored.folder.join(format!("{name}.toml")), keys.to_string()).unwrap();
    }
    let replicas = "--replica new-0.toml --replica new-1.toml --replica new-2.toml --replica new-3.toml";
    stored.pbft(&format!("recover {sources} {replicas} --output {output} --home net/operator"))
}

/// Asserts that `recover` does not count `source` beside replica 1, for a reason with these words. Returns its output.
#[track_caller]
fn assert_not_counted(stored: &Stored, source: &str, words: &str) -> Value {
    let output = recover(stored, &format!("net/replica-1 {source}"), "output");
    fs::remove_dir_all(stored.folder.join("output")).unwrap();
    assert_eq!(
        (&output["complete"], &output["journals"], &output["sources"][1]["counted"]),
        (&json!(false), &json!(1), &json!(false))
    );
    assert!(output["sources"][1]["reason"].as_str().unwrap().contains(words), "{output}");
    output
}

fn drain(stored: &Stored, ids: &[usize]) {
    ids.iter().for_each(|id| drop(stored.pbft(&format!("drain --force --home net/replica-{id}"))));
}

/// A stopped network that this build has written. `old-3` is a copy of replica 3 from before its last votes. Also returns the last
/// revision.
async fn stopped_network() -> (Stored, Value) {
    let stored = Stored::unpack("89946c9", "later");
    let mut replicas = stored.start();
    // Only a segment that was begun after this build's first commit requires the end file.
    for _ in 0..2 {
        let newest = || files(&stored.folder.join("net/replica-3"), is_segment).pop();
        let before = newest();
        let write = || (stored.pbft("put filler value"), stored.pbft("status --wait-stable"));
        let is_begun = async || {
            write();
            (newest() != before).then_some(())
        };
        eventually("replica 3 begins a segment", is_begun).await;
    }
    drain(&stored, &[3]);
    stored.copy("net/replica-3", "old-3");
    replicas[3] = stored.start_home("net/replica-3");
    stored.pbft("status --wait-stable");
    // The write now needs replica 3's votes.
    replicas[2].kill();
    let revision = stored.pbft("put last acknowledged")["revision"].clone();
    drain(&stored, &[3, 0, 1]);
    (stored, revision)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r22_lost_files_are_noticed_by_every_tool_and_only_sound_journals_count_for_a_recovery() {
    let (stored, revision) = stopped_network().await;
    let whole = recover(&stored, "net/replica-1 net/replica-3", "whole");
    assert_eq!((&whole["complete"], &whole["journals"], &whole["revisions"][0]), (&json!(true), &json!(2), &revision), "{whole}");

    assert_not_counted(&stored, "net/replica-1/data", "a second copy");
    assert_not_counted(&stored, "old-3", "an old or truncated copy");
    assert_not_counted(&stored, "net/replica-0", "has lied");
    let learner = stored.copy("net/replica-3", "learner");
    remove(&learner, is_segment);
    rejoin(&Home::load(&learner).unwrap()).unwrap();
    assert_not_counted(&stored, "learner", "stopped voting");

    type Loss = (fn(&Path), &'static str, i32);
    let losses: [Loss; 3] = [
        (|home| remove(home, is_segment), "holds no journal", CONFIGURATION),
        (|home| remove(home, |file| file == END_FILE), "end-of-journal is missing", NO),
        (zero_tail, "a frame that was acknowledged is not valid", NO),
    ];
    for (lose, words, code) in losses {
        lose(&stored.copy("old-3", "broken"));
        stored.assert_exit("pbft journal verify broken", code, words);
        stored.assert_exit("pbft snapshot save broken file", code, words);
        // Evidence decides the exit code. The broken journal may or may not have kept that against replica 0, but replica 1 has.
        let (journals, audited) = if code == NO { ("broken net/replica-1", NO) } else { ("broken", IO) };
        stored.assert_exit(&format!("pbft audit {journals} --genesis net/genesis.toml"), audited, words);
        stored.assert_exit("pbftd check --home broken", CONFIGURATION, words);
        stored.assert_exit("pbftd start --home broken", CONFIGURATION, words);
        let output = assert_not_counted(&stored, "broken", "damaged");
        assert!(output["sources"][1]["damage"].as_str().unwrap().contains(words), "{output}");
    }

    // A damaged directory still supplies all that is valid in it.
    remove(&stored.copy("net/replica-1", "broken"), |file| file == END_FILE);
    assert_eq!(recover(&stored, "broken", "from-remains")["revisions"][0], revision);
    remove(&stored.folder.join("broken"), is_segment);
    assert!(recover(&stored, "broken", "from-snapshot")["revisions"][0].as_u64().unwrap() > 6);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r09_a_lost_snapshot_is_noticed_by_every_tool_and_is_fetched_again() {
    let stored = Stored::unpack("89946c9", "later");
    let home = stored.folder.join("net/replica-1");
    let [older, needed] = files(&home, is_snapshot).try_into().unwrap();
    fs::remove_file(&needed).unwrap();
    let words = format!("cannot find {}", needed.file_name().unwrap().display());
    for has_older in [true, false] {
        if !has_older {
            fs::remove_file(&older).unwrap();
        }
        stored.assert_exit("pbft journal verify net/replica-1", NO, &words);
        stored.assert_exit("pbft snapshot save net/replica-1 file", IO, &words);
        stored.assert_exit("pbft audit net/replica-1 --genesis net/genesis.toml", NO, &words);
        stored.assert_exit("pbftd check --home net/replica-1", 0, &words);
        let output = recover(&stored, "net/replica-1 net/replica-3", &format!("output-{has_older}"));
        assert!(output["sources"][0]["damage"].as_str().unwrap().contains(&words), "{output}");
    }
    let replicas = stored.start();
    let has_logged = |text: &str| replicas[1].log().contains(text);
    eventually("the state is fetched and saved", async || (has_logged(&words) && has_logged("event=\"snapshot\"")).then_some(()))
        .await;
    drain(&stored, &[1]);
    stored.pbft("journal verify net/replica-1");
}

#[test]
fn r22_journals_of_earlier_releases_supply_their_writes_but_cannot_show_that_none_is_lost() {
    let stored = Stored::unpack("89946c9", "later");
    assert_eq!(stored.pbft("journal verify net/replica-1")["end_recorded"], false);
    let output = recover(&stored, "net/replica-1 net/replica-3", "output");
    assert_eq!((&output["complete"], &output["journals"], &output["revisions"][0]), (&json!(false), &json!(0), &json!(6)));
    assert!(output["sources"][0]["reason"].as_str().unwrap().contains("an earlier release"), "{output}");
}

#[test]
#[ignore = "a long scenario"]
fn r22_no_revision_is_issued_twice_however_often_a_cluster_is_recovered() {
    let stored = Stored::unpack("89946c9", "later");
    let first_revision = |output: Value| output["revisions"][1].as_u64().unwrap();
    let clock = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros()).unwrap();
    let first = first_revision(recover(&stored, "backup.snapshot", "first"));
    assert!((clock..1 << 53).contains(&first));

    stored.copy("net/client-0", "client");
    fs::remove_file(stored.folder.join("client/hand-offs")).unwrap();
    stored.copy("first/genesis.toml", "client/genesis.toml");
    let start = |id| {
        for (folder, file) in [("first", "genesis.toml"), ("first", "initial-state"), (&format!("net/replica-{id}"), "config.toml")]
        {
            stored.copy(&format!("{folder}/{file}"), &format!("new-{id}/{file}"));
        }
        stored.start_home(&format!("new-{id}"))
    };
    let mut replicas: Vec<Process> = (0..4).map(start).collect();
    let issued = stored.pbft("put token value --home client")["revision"].as_u64().unwrap();
    assert_eq!(issued, first + 1);
    assert_eq!(stored.pbft(&format!("get token --rev {issued} --home client"))["value"], "value");
    replicas.iter_mut().for_each(Process::kill);
    (0..4).for_each(|id| fs::rename(stored.folder.join(format!("new-{id}")), stored.folder.join(format!("lost-{id}"))).unwrap());

    // The old backup knows nothing of the first successor, and the first successor nothing of the second.
    let second = first_revision(recover(&stored, "backup.snapshot", "second"));
    stored.copy("first/genesis.toml", "net/operator/genesis.toml");
    fs::remove_file(stored.folder.join("net/operator/hand-offs")).unwrap();
    let third = recover(&stored, "lost-0 lost-1 lost-2 lost-3", "third");
    assert_eq!((&third["revisions"][0], &third["complete"]), (&json!(issued), &json!(true)));
    assert!(issued < second && second < first_revision(third));
}

#[test]
fn r22_hand_offs_are_read_in_order_although_an_obsolete_segment_starts_with_a_later_one() {
    let stored = Stored::unpack("89946c9", "later");
    let (owner, hand_offs) = read_hand_offs(FileDisk::open(&stored.folder.join("net/replica-1/data")).unwrap()).unwrap();
    let record = |epoch| {
        let mut hand_off = hand_offs[0].clone();
        hand_off.change.change.epoch = Epoch(epoch);
        codec::encode(&Record::HandOff(Box::new(hand_off)))
    };
    let folder = tempfile::tempdir().unwrap();
    let mut journal = Journal::create(FileDisk::open(folder.path()).unwrap(), &owner, &[0; 32], 1 << 16).unwrap();
    journal.commit(&[1, 0, 1].map(record)).unwrap();
    drop(journal);
    let (_, found) = read_hand_offs(FileDisk::open(folder.path()).unwrap()).unwrap();
    assert_eq!(found.iter().map(|hand_off| hand_off.epoch().0).collect::<Vec<_>>(), [0, 1, 1]);
}

#[test]
fn r16_a_rejoin_that_stops_at_any_rename_leaves_no_journal_or_a_whole_one() {
    let stored = Stored::unpack("89946c9", ".");
    let home = stored.folder.join("net/replica-1");
    remove(&home, is_segment);
    for rename in 1.. {
        let mut tracer = Command::new("strace");
        tracer.args(["-f", "-e", "trace=/^rename", "-e", &format!("inject=/^rename:error=EIO:when={rename}")]);
        let traced = tracer.arg(pbftd().get_program()).args(["start", "--rejoin", "--home"]).arg(&home).output();
        let Some(output) = traced.ok().filter(|output| String::from_utf8_lossy(&output.stderr).contains("(INJECTED)")) else {
            return println!("SKIPPED: strace cannot trace here, so nothing was tested");
        };
        assert_eq!(output.status.code(), Some(IO), "{output:?}");
        if !files(&home, is_segment).is_empty() {
            break;
        }
    }
    // Only the last step has failed, which replaces the end file.
    assert_eq!(stored.pbft("journal verify net/replica-1")["end_recorded"], true);
    stored.assert_exit("pbftd check --home net/replica-1", 0, "the replica never votes under its present key");
}

#[tokio::test(flavor = "multi_thread")]
async fn r22_recover_warns_of_unsafe_parameters_that_the_successor_inherits() {
    let mut network = Network::started(&Plan::of(4).with_short_log()).await;
    network.client(0).request(vec![put_command("key", "value")]).await.unwrap();
    network.ids().into_iter().for_each(|id| network.kill(id));
    let (folder, mut recover) = (tempfile::tempdir().unwrap(), pbft());
    recover.arg("recover").args(network.ids().into_iter().map(|id| network.home(id))).arg("--home").arg(network.operator_home());
    for name in ["a", "b", "c", "d"] {
        let keys = pbft().args(["keygen", "--replica", "--output", name]).current_dir(&folder).output().unwrap();
        fs::write(folder.path().join(name).join("keys.toml"), keys.stdout).unwrap();
        recover.args(["--replica", &format!("{name}/keys.toml")]);
    }
    let output = recover.args(["--output", "successor"]).current_dir(&folder).output().unwrap();
    let warning = "with log_window = 8, backups would keep missing proposals: set it to at least 64, with pbft change parameters";
    assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains(warning), "{output:?}");
}
