//! Progress display for `pbft-sim`.

use pbft_os::command::progress::Progress;
use pbft_simulator::{Extent, Summary};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Shows the number of finished seeds, and prints each failure as it occurs.
pub struct SeedProgress {
    of: String,
    progress: Progress,
    /// Number of failures already printed.
    reported: AtomicUsize,
}

impl SeedProgress {
    pub fn new(extent: Extent) -> Self {
        let of = if extent.count == u64::MAX { String::new() } else { format!(" of {}", extent.count) };
        Self { of, progress: Progress::new(), reported: AtomicUsize::new(0) }
    }

    pub fn update(&self, summary: &Summary) {
        let failures = summary.failed.len();
        for (seed, violation) in summary.failed.iter().skip(self.reported.swap(failures, Ordering::Relaxed)) {
            self.progress.note(&format!("seed {seed} failed: {}", violation.invariant.name()));
        }
        let (seeds, of, speed) = (summary.seeds, &self.of, summary.seeds_per_second());
        self.progress.set_message(format!("{seeds}{of} seeds, {speed:.1} seeds/s, {failures} failed"));
    }

    pub fn end(&self) {
        self.progress.end();
    }
}
