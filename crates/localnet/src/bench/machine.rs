//! `pbft bench --floor`: measures this machine's raw speed at signatures, hashing, fsync and QUIC.

use super::figures::Speed;
use super::floor::{SignatureCost, cores, thread_time};
use super::quic;
use pbft_crypto::Digest;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_table, print_text};
use pbft_os::command::progress::Progress;
use pbft_storage::{Disk, FileDisk};
use serde::Serialize;
use std::path::Path;
use std::time::{Duration, Instant};

/// The duration of each hash, disk and QUIC measurement.
const TIME: Duration = Duration::from_millis(500);
/// The duration of each signature measurement.
const BATCH_TIME: Duration = Duration::from_millis(200);
const BATCHES: [usize; 4] = [8, 32, 64, 256];
const KEYS: [usize; 3] = [4, 16, 256];
const HASH_SIZES: [usize; 2] = [200, 64 << 10];
const HASHES_PER_ROUND: u64 = 64;
const FRAME_SIZES: [usize; 2] = [200, 64 << 10];
/// The size of a journal write in bytes, and the number of writes that fill the test file.
const JOURNAL_FRAME: usize = 4 << 10;
const JOURNAL_FRAMES: u64 = 4096;

/// The results of `pbft bench --floor`.
#[derive(Clone, Debug, Serialize)]
pub struct Machine {
    ok: bool,
    cores: usize,
    /// Measured with all cores busy.
    signatures: Vec<SignatureCost>,
    /// SHA-256 on one core.
    hashes: Vec<Speed>,
    /// Writes of 4 KiB per second, each followed by an fsync.
    fsyncs_per_s: f64,
    /// Encrypted frames over loopback, with both endpoints in one process.
    quic: Vec<Speed>,
}

impl Machine {
    /// Runs all measurements. The disk test writes to `folder`.
    pub async fn measure(folder: &Path, progress: &Progress) -> Result<Self, Failure> {
        progress.set_message("measuring signatures");
        let signatures = blocking(|| Ok(signatures())).await?;
        progress.set_message("measuring hashes");
        let hashes = blocking(|| Ok(HASH_SIZES.map(hash).to_vec())).await?;
        progress.set_message("measuring the disk");
        let folder = folder.to_owned();
        let fsyncs_per_s = blocking(move || fsyncs(&folder)).await?;
        progress.set_message("measuring QUIC");
        let mut quic = Vec::new();
        for bytes in FRAME_SIZES {
            quic.push(quic::measure(bytes, TIME).await?);
        }
        Ok(Self { ok: true, cores: cores(), signatures, hashes, fsyncs_per_s, quic })
    }

    /// Prints the results as tables.
    pub fn show(&self) {
        print_text(&format!("{} cores; times are per core, with all cores busy", self.cores));
        let one = self.signatures.first();
        let signatures = self.signatures.iter().map(|cost| {
            let label = format!("verify, batch of {}, {} keys", cost.batch, cost.keys);
            [label, format!("{} us", cost.verify_us), format!("{:.0}", 1e6 / cost.verify_us)]
        });
        let sign = one.map(|cost| ["sign".to_owned(), format!("{} us", cost.sign_us), format!("{:.0}", 1e6 / cost.sign_us)]);
        print_table(&["Ed25519", "time", "per second and core"], sign.into_iter().chain(signatures));
        let speeds = |name: &'static str, speeds: &[Speed]| -> Vec<[String; 3]> {
            let row = |speed: &Speed| {
                [format!("{name}, {} bytes", speed.bytes), format!("{:.0}/s", speed.per_s), format!("{:.0} MB/s", speed.mb_per_s)]
            };
            speeds.iter().map(row).collect()
        };
        let mut rows = speeds("SHA-256, one core", &self.hashes);
        rows.push(["write and fsync, 4096 bytes".to_owned(), format!("{:.0}/s", self.fsyncs_per_s), String::new()]);
        rows.extend(speeds("QUIC frames over loopback", &self.quic));
        print_table(&["other", "rate", "bandwidth"], rows);
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Failure> + Send + 'static) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(Failure::io)?
}

/// Measures single signatures, then batches. A batch cannot have more keys than signatures, so those cases are skipped.
fn signatures() -> Vec<SignatureCost> {
    let one = SignatureCost::measure(1, 1, BATCH_TIME);
    let batches = KEYS.into_iter().flat_map(|keys| BATCHES.map(|batch| (keys, batch)));
    let measured =
        batches.filter(|(keys, batch)| keys <= batch).map(|(keys, batch)| SignatureCost::measure(keys, batch, BATCH_TIME));
    std::iter::once(one).chain(measured).map(SignatureCost::rounded).collect()
}

fn hash(bytes: usize) -> Speed {
    let content = vec![7; bytes];
    let (started, mut count) = (thread_time(), 0u64);
    while thread_time().saturating_sub(started) < TIME {
        // Reading the clock takes as long as a small hash, so it is read only once per round.
        for _ in 0..HASHES_PER_ROUND {
            std::hint::black_box(Digest::of("pbft bench", &[std::hint::black_box(&content)]));
        }
        count = count.saturating_add(HASHES_PER_ROUND);
    }
    Speed::new(bytes, count, thread_time().saturating_sub(started))
}

/// Measures synced writes per second. Like a journal segment, the file is written to its full length first.
fn fsyncs(folder: &Path) -> Result<f64, Failure> {
    let mut disk = FileDisk::open(folder).map_err(Failure::io)?;
    let (file, frame) = ("floor", vec![1; JOURNAL_FRAME]);
    let offset = |number: u64| number.checked_rem(JOURNAL_FRAMES).unwrap_or(0).saturating_mul(JOURNAL_FRAME as u64);
    disk.create(file).map_err(Failure::io)?;
    for number in 0..JOURNAL_FRAMES {
        disk.write_at(file, offset(number), &frame).map_err(Failure::io)?;
    }
    disk.sync(file).map_err(Failure::io)?;
    let (started, mut count) = (Instant::now(), 0u64);
    while started.elapsed() < TIME {
        disk.write_at(file, offset(count), &frame).map_err(Failure::io)?;
        disk.sync(file).map_err(Failure::io)?;
        count = count.saturating_add(1);
    }
    Ok((count as f64 / started.elapsed().as_secs_f64()).round())
}
