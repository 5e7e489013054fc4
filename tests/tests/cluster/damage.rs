//! Corrupts a stopped replica's files at random offsets. The replica must either refuse to start, naming the file and offset, or
//! recover the same state as the others.

use crate::start::{CONFIGURATION, NO, run_pbftd, run_to_exit};
use crate::{OBSERVER, assert_healthy, replica, start_under_load};
use pbft_message::ReplicaId;
use pbft_tests::{Network, Plan, Rng, eventually, pbft, put_command, rounds, test_rng};
use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// A replica's data and chunk files whose names start with `prefix`, in ascending order.
fn files(network: &Network, id: ReplicaId, prefix: &str) -> Vec<PathBuf> {
    let entries = ["data", "data/chunks"].into_iter().flat_map(|folder| fs::read_dir(network.home(id).join(folder))).flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| name(file).starts_with(prefix));
    files.sort();
    files
}

/// A replica's complete snapshots, excluding any that is still being written.
fn snapshots(network: &Network, id: ReplicaId) -> Vec<PathBuf> {
    let mut files = files(network, id, "snapshot-");
    files.retain(|file| name(file).ends_with(".bin"));
    files
}

fn name(file: &Path) -> &str {
    file.file_name().unwrap().to_str().unwrap()
}

/// Flips bits or truncates the file at random offsets in `within`. Returns a description of the damage.
fn damage(file: &Path, within: Range<u64>, random: &mut Rng) -> String {
    let mut bytes = fs::read(file).unwrap();
    let mut offset = || (within.start + random.below(within.end - within.start)) as usize;
    let first = offset();
    let done = match first % 3 {
        0 => {
            bytes.truncate(first);
            format!("cut {} at {first}", name(file))
        }
        1 => {
            bytes[first] ^= 1 << (first % 8);
            format!("flipped a bit of {} at {first}", name(file))
        }
        _ => {
            let all: Vec<usize> = (0..20).map(|_| offset()).collect();
            all.iter().for_each(|at| bytes[*at] = !bytes[*at]);
            format!("flipped bytes of {} at {all:?}", name(file))
        }
    };
    fs::write(file, bytes).unwrap();
    println!("{done}");
    done
}

fn length(file: &Path) -> u64 {
    fs::metadata(file).unwrap().len()
}

/// The number of valid frames in a journal, or `None` if `pbft journal verify` rejects it.
fn verified_frames(home: &Path) -> Option<u64> {
    let output = pbft().args(["journal", "verify", "-o", "json"]).arg(home).output().unwrap();
    output
        .status
        .success()
        .then(|| serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()["frames"].as_u64().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r14_a_damaged_snapshot_is_reported_by_name_and_the_replica_recovers() {
    let mut random = test_rng(81);
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4).with_short_log(), 81, 0).await;
    for round in 0..rounds(8) {
        let victim = replica(random.below(4) as u32);
        load.wait_for_answers(80).await;
        eventually("it has a snapshot", async || snapshots(&network, victim).pop()).await;
        network.kill(victim);
        let mut snapshots = snapshots(&network, victim);
        let newest = snapshots.pop().unwrap();
        let mut done = damage(&newest, 0..length(&newest), &mut random);
        // In every other round, damage all snapshots.
        for older in snapshots.iter().filter(|_| round % 2 == 0) {
            done += &damage(older, 0..length(older), &mut random);
        }
        let mut verify = pbft();
        verify.args(["snapshot", "verify"]).arg(&newest).arg("--genesis").arg(network.home(victim).join("genesis.toml"));
        let (code, message) = run_to_exit(verify).await;
        assert_eq!((code, message.contains(name(&newest)) && message.contains("offset")), (NO, true), "{done}: {message}");

        network.start_and_wait(&observer, victim).await;
        crate::wait_for_event(&network, victim, "damaged_snapshot").await;
        let log = network.log(victim);
        assert!(log.contains("damaged_snapshot") && log.contains(name(&newest)), "{done}: {log}");
    }
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r14_a_damaged_partial_state_transfer_is_fetched_again_and_blames_no_peer() {
    const VALUE: usize = 100_000;
    const VALUES: u64 = 160;
    let mut random = test_rng(82);
    let mut plan = Plan::of(4).with_short_log();
    plan.limits.transfer_bytes_per_second = 1 << 20;
    let mut network = Network::started(&plan).await;
    let observer = network.client(OBSERVER);
    let lagging = replica(random.below(4) as u32);
    network.kill(lagging);
    for number in 0..VALUES {
        let value = (0..VALUE / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect::<Vec<u8>>();
        let put = put_command(format!("large {number}").into_bytes(), value);
        observer.request(vec![put]).await.unwrap();
    }
    network.wait_for_agreement(&observer, &network.others(lagging)).await;

    let chunks = |network: &Network| files(network, lagging, "chunk-").into_iter().filter(|file| name(file).ends_with(".bin"));
    let mut logs = String::new();
    for _ in 0..rounds(4) {
        let before = chunks(&network).count();
        network.start(lagging);
        eventually("some of the state is fetched", async || (chunks(&network).count() > before).then_some(())).await;
        network.kill(lagging);
        logs += &network.log(lagging);
        for file in
            files(&network, lagging, "transfer-").into_iter().chain(chunks(&network).take(1)).filter(|file| length(file) > 0)
        {
            damage(&file, 0..length(&file), &mut random);
        }
    }
    network.start(lagging);
    let names = |id| files(&network, id, "chunk-").into_iter().map(|file| (name(&file).to_owned(), fs::read(&file).ok()));
    let reference: BTreeMap<_, _> = names(network.others(lagging)[0]).collect();
    let damaged = || names(lagging).filter(|(name, bytes)| reference.get(name).is_some_and(|expected| expected != bytes)).count();
    // Each file can take a whole pass of the scrubber, so each gets a wait of its own.
    for left in (0..damaged()).rev() {
        eventually("a damaged file is fetched again", async || (damaged() <= left).then_some(())).await;
    }
    network.wait_for_agreement(&observer, &network.ids()).await;
    logs += &network.log(lagging);
    assert!(logs.contains("state_installed"), "{logs}");
    assert!(!logs.contains("poisoned_state"), "local damage must not be blamed on a peer: {logs}");
    network.assert_no_evidence(&observer).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r15_a_damaged_journal_is_refused_with_file_and_offset_unless_only_the_last_write_is_lost() {
    let mut random = test_rng(83);
    let (mut network, observer, mut load) = start_under_load(&Plan::of(4).with_short_log(), 83, 100).await;
    let victim = replica(random.below(4) as u32);
    network.kill(victim);
    let home = network.home(victim);
    let frames = verified_frames(&home).expect("the journal is intact");
    let mut refused = 0;
    while refused < 9 {
        let segments: Vec<PathBuf> =
            files(&network, victim, "journal-").into_iter().filter(|f| name(f).ends_with(".log")).collect();
        let file = segments[random.below(segments.len() as u64) as usize].clone();
        let whole = fs::read(&file).unwrap();
        let used = 1 + whole.iter().rposition(|byte| *byte != 0).unwrap() as u64;
        let done = damage(&file, 0..used, &mut random);
        if let Some(left) = verified_frames(&home) {
            // Damage to the last frame looks like a torn write, whose messages were never sent.
            assert!(left + 1 >= frames, "{done}: accepted with only {left} of {frames} frames");
            fs::write(&file, &whole).unwrap();
            continue;
        }
        refused += 1;
        let (code, message) = run_pbftd(&home, &["start"]).await;
        assert_eq!(code, CONFIGURATION, "{done}: {message}");
        assert!(message.contains(name(&file)) && message.contains("offset"), "{done}: {message}");
        fs::write(&file, &whole).unwrap();
    }
    network.start_and_wait(&observer, victim).await;
    load.wait_for_answers(50).await;
    assert_healthy(&network, &observer, load.finish().await).await;
}
