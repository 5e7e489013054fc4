//! Full disks: the replica reports the condition, waits, and resumes once there is free space. Each test mounts a small tmpfs,
//! which needs root. Without root the tests print SKIPPED and pass.

use crate::{OBSERVER, replica, report_of};
use pbft_client::Client;
use pbft_message::{ReplicaId, ReplicaReport};
use pbft_tests::{Load, Network, Plan, put_command};
use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

const MIB: u64 = 1 << 20;
/// The size of one large value.
const VALUE_BYTES: u64 = 500_000;

/// A small file system mounted on a replica's `data/`.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts the file system and copies the existing files onto it. Returns `None` if mounting is not permitted.
    pub fn mount(network: &Network, id: ReplicaId, bytes: u64) -> Option<Self> {
        let data = network.home(id).join("data");
        let aside = network.home(id).join("aside");
        fs::rename(&data, &aside).unwrap();
        fs::create_dir(&data).unwrap();
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"]).arg(&data).output();
        if !mount.is_ok_and(|output| output.status.success()) {
            println!("SKIPPED: this process may not mount a file system, so nothing was tested");
            return None;
        }
        for file in fs::read_dir(&aside).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), data.join(file.file_name())).unwrap();
        }
        Some(Self(data))
    }

    /// Fills the disk until only `left` bytes are free.
    pub fn fill(&self, left: u64) {
        let mut filler = fs::OpenOptions::new().create(true).append(true).open(self.filler()).unwrap();
        while filler.write_all(&vec![1; MIB as usize]).is_ok() {}
        while filler.write_all(&[1; 4096]).is_ok() {}
        let length = filler.metadata().unwrap().len();
        filler.set_len(length.saturating_sub(left)).unwrap();
    }

    /// The allocated bytes of the files, which include preallocated journal segments.
    fn used(&self) -> u64 {
        fs::read_dir(&self.0).unwrap().map(|file| file.unwrap().metadata().unwrap().blocks() * 512).sum()
    }

    pub fn free(&self) {
        fs::remove_file(self.filler()).unwrap();
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("--lazy").arg(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()), "{} stays mounted", self.0.display());
    }
}

/// Writes about `bytes` bytes, cycling through `keys` keys.
async fn write(client: &Client, bytes: u64, keys: u64) {
    for number in 0..bytes / VALUE_BYTES {
        let put = put_command(format!("large {}", number % keys).into_bytes(), vec![number as u8; VALUE_BYTES as usize]);
        client.request(vec![put]).await.unwrap();
    }
}

/// Stops the load and asserts that the replicas agree. The history lacks the large values, so it cannot be checked.
async fn finish_and_check(network: &Network, observer: &Client, load: Load) {
    load.finish().await;
    network.wait_for_agreement(observer, &network.ids()).await;
    network.assert_no_evidence(observer).await;
}

async fn wait_for_disk_full(network: &Network, observer: &Client, id: ReplicaId, full: bool) {
    let condition = |report: &ReplicaReport| (report.disk_full == full).then_some(());
    network.wait_for_report(observer, id, if full { "reports a full disk" } else { "has free space again" }, condition).await;
}

/// A primary that cannot write its journal sends nothing more (R15), so it is replaced. Its memory stays bounded meanwhile.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r15_a_primary_with_a_full_disk_is_replaced_uses_bounded_memory_and_recovers() {
    let mut plan = Plan::of(4);
    plan.limits.journal_bytes = 8 * MIB;
    let mut network = Network::new(&plan).await;
    let full = replica(0);
    // The store's history keeps the 120 MiB of overwritten values, and the disk must hold several snapshots of that.
    let Some(disk) = SmallDisk::mount(&network, full, 768 * MIB) else { return };
    network.start_all();
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 71);
    load.wait_for_answers(50).await;
    disk.fill(0);
    // Write more than fits into the preallocated segment.
    write(&observer, 20 * MIB, 4).await;
    wait_for_disk_full(&network, &observer, full, true).await;
    let before = network.memory(full);
    let active = |report: &ReplicaReport| (report.active && report.view.0 > 0).then_some(report.view);
    network.wait_for_report(&observer, replica(1), "has left the view of the full primary", active).await;
    write(&observer, 100 * MIB, 4).await;
    load.wait_for_answers(50).await;
    let after = network.memory(full);
    println!("the full replica's memory: {before} bytes, after 100 MiB of requests {after}");
    assert!(after < before + 64 * MIB, "{before} {after}");
    wait_for_disk_full(&network, &observer, full, true).await;
    disk.free();
    wait_for_disk_full(&network, &observer, full, false).await;
    load.wait_for_answers(50).await;
    finish_and_check(&network, &observer, load).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r14_a_state_transfer_waits_for_free_space_and_resumes() {
    let mut network = Network::new(&Plan::of(4).with_short_log()).await;
    let lagging = replica(3);
    let Some(disk) = SmallDisk::mount(&network, lagging, 384 * MIB) else { return };
    network.start_all();
    let observer = network.client(OBSERVER);
    let mut load = Load::start(&network, 72);
    load.wait_for_answers(50).await;
    network.kill(lagging);
    // With so short a log, peers under load can drop each stable state before a slow replica has asked for it (R14).
    let pause = load.pause().await;
    // The restarted replica may compact its journal, so the state must not fit even if all of its present files are removed.
    write(&observer, disk.used() + 32 * MIB, 1000).await;
    disk.fill(30 * MIB);
    network.start(lagging);
    wait_for_disk_full(&network, &observer, lagging, true).await;
    drop(pause);
    load.wait_for_answers(50).await;
    assert!(network.is_running(lagging), "a full disk must not stop the process");
    disk.free();
    wait_for_disk_full(&network, &observer, lagging, false).await;
    load.wait_for_answers(50).await;
    finish_and_check(&network, &observer, load).await;
}

/// An idle cluster reaches no new checkpoint, so the retry must not depend on one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn a_snapshot_that_did_not_fit_is_retried_in_an_idle_cluster() {
    // Only the snapshot of a state in memory needs much more space than the journal's next segment.
    let mut network = Network::new(&Plan { store_version: 2, ..Plan::of(4).with_short_log() }).await;
    let full = replica(2);
    let Some(disk) = SmallDisk::mount(&network, full, 384 * MIB) else { return };
    network.start_all();
    let observer = network.client(OBSERVER);
    write(&observer, 25 * MIB, 1000).await;
    // The next snapshot is due once the journal has grown by the size of the last one, so limit the bytes and not the time.
    let mut written = 0;
    while !report_of(&network, &observer, full).await.disk_full {
        assert!(written < 128 * MIB, "no snapshot has failed after {written} more bytes");
        // Leave space for the journal, but not for another snapshot. Repeat, because a snapshot in progress may still complete.
        disk.fill(20 * MIB);
        write(&observer, 2 * MIB, 1000).await;
        written += 2 * MIB;
    }
    let mut load = Load::start(&network, 73);
    load.wait_for_answers(100).await;
    finish_and_check(&network, &observer, load).await;
    wait_for_disk_full(&network, &observer, full, true).await;
    disk.free();
    wait_for_disk_full(&network, &observer, full, false).await;
}
