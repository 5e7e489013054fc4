//! Reads a process's CPU, memory and I/O usage from Linux's `/proc`. On other systems these figures are absent.

use procfs_core::FromRead;
use procfs_core::process::{Io, Stat, Status};
use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

/// The unit of the times in `/proc`. `USER_HZ` is 100 on every supported architecture.
const TICK_MILLISECONDS: u64 = 10;

/// The resources that a process has used since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceUsage {
    /// User and system CPU time.
    pub cpu: Duration,
    /// The CPU time of the live threads, by name. Names that differ only in a trailing number are combined.
    pub threads: BTreeMap<String, Duration>,
    /// Peak resident memory, in bytes.
    pub resident_bytes: u64,
    /// Bytes passed to `write` (`wchar`). The kernel's `write_bytes` counts whole folios and is far too high. Only root may
    /// read it for a replica.
    pub written_bytes: Option<u64>,
}

impl ResourceUsage {
    /// Reads the usage of a process. Returns `None` if the process or `/proc` does not exist.
    pub fn of(process: u32) -> Option<Self> {
        let folder = format!("/proc/{process}");
        let cpu = cpu_time(&Stat::from_file(format!("{folder}/stat")).ok()?);
        let peak_kibibytes = Status::from_file(format!("{folder}/status")).ok()?.vmhwm.unwrap_or(0);
        let written_bytes = Io::from_file(format!("{folder}/io")).ok().map(|io| io.wchar);
        let mut threads = BTreeMap::<String, Duration>::new();
        for entry in fs::read_dir(format!("{folder}/task")).ok()?.flatten() {
            // The thread may have exited since it was listed.
            let Ok(stat) = Stat::from_file(entry.path().join("stat")) else { continue };
            let sum = threads.entry(strip_index(&stat.comm).to_owned()).or_default();
            *sum = sum.saturating_add(cpu_time(&stat));
        }
        Some(Self { cpu, threads, resident_bytes: peak_kibibytes.saturating_mul(1024), written_bytes })
    }

    /// The usage without the CPU time of the threads with this name.
    pub fn without_thread(mut self, name: &str) -> Self {
        self.cpu = self.cpu.saturating_sub(self.threads.remove(name).unwrap_or_default());
        self
    }

    /// The usage since `earlier`. Memory remains the peak since the process started.
    pub fn since(&self, earlier: &Self) -> Self {
        let before = |name: &String| earlier.threads.get(name).copied().unwrap_or_default();
        Self {
            cpu: self.cpu.saturating_sub(earlier.cpu),
            threads: self.threads.iter().map(|(name, cpu)| (name.clone(), cpu.saturating_sub(before(name)))).collect(),
            resident_bytes: self.resident_bytes,
            written_bytes: self.written_bytes.zip(earlier.written_bytes).map(|(now, before)| now.saturating_sub(before)),
        }
    }
}

fn cpu_time(stat: &Stat) -> Duration {
    Duration::from_millis(stat.utime.saturating_add(stat.stime).saturating_mul(TICK_MILLISECONDS))
}

fn strip_index(name: &str) -> &str {
    name.trim_end_matches(|character: char| character.is_ascii_digit()).trim_end_matches(['-', '#'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_of_a_pool_count_together() {
        assert_eq!(strip_index("pbft-verify-12"), "pbft-verify");
        assert_eq!(strip_index("core"), "core");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_process_can_read_its_own_usage() {
        let used = ResourceUsage::of(std::process::id()).unwrap();
        assert!(used.resident_bytes > 0 && !used.threads.is_empty());
        assert_eq!(used.since(&used).cpu, Duration::ZERO);
        assert_eq!(ResourceUsage::of(u32::MAX), None);
    }
}
