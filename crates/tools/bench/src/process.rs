//! Reads a process's CPU, memory and I/O usage from Linux's `/proc`. On other systems these figures are absent.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

/// The unit of the times in `/proc`. `USER_HZ` is 100 on every supported architecture.
const TICK: Duration = Duration::from_millis(10);

/// The resources that a process has used since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceUsage {
    /// User and system CPU time.
    pub cpu: Duration,
    /// The CPU time of the live threads, by name. Names that differ only in a trailing number are combined.
    pub threads: BTreeMap<String, Duration>,
    /// Peak resident memory, in bytes.
    pub resident_bytes: u64,
    /// Bytes passed to `write` (`wchar`). The kernel's `write_bytes` counts whole folios and is far too high.
    pub written_bytes: u64,
}

impl ResourceUsage {
    /// Reads the usage of a process. Returns `None` if the process or `/proc` does not exist.
    pub fn of(process: u32) -> Option<Self> {
        let folder = format!("/proc/{process}");
        let (_, cpu) = parse_stat(&fs::read_to_string(format!("{folder}/stat")).ok()?)?;
        let status = fs::read_to_string(format!("{folder}/status")).ok()?;
        let io = fs::read_to_string(format!("{folder}/io")).unwrap_or_default();
        let mut threads = BTreeMap::<String, Duration>::new();
        for entry in fs::read_dir(format!("{folder}/task")).ok()?.flatten() {
            // The thread may have exited since it was listed.
            let Ok(stat) = fs::read_to_string(entry.path().join("stat")) else { continue };
            let Some((name, cpu)) = parse_stat(&stat) else { continue };
            let sum = threads.entry(strip_index(name).to_owned()).or_default();
            *sum = sum.saturating_add(cpu);
        }
        let resident_bytes = number_after(&status, "VmHWM:").unwrap_or(0).saturating_mul(1024);
        Some(Self { cpu, threads, resident_bytes, written_bytes: number_after(&io, "wchar:").unwrap_or(0) })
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
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
        }
    }
}

/// Extracts the name and CPU time from a `stat` file. The name is in parentheses and may contain any character.
fn parse_stat(stat: &str) -> Option<(&str, Duration)> {
    let (start, end) = (stat.find('(')?, stat.rfind(')')?);
    let name = stat.get(start.checked_add(1)?..end)?;
    let fields: Vec<&str> = stat.get(end.checked_add(1)?..)?.split_whitespace().collect();
    // utime and stime are fields 14 and 15 of the file; `fields` starts at field 3.
    let ticks = |index: usize| fields.get(index)?.parse::<u32>().ok();
    Some((name, TICK.saturating_mul(ticks(11)?.saturating_add(ticks(12)?))))
}

fn strip_index(name: &str) -> &str {
    name.trim_end_matches(|character: char| character.is_ascii_digit()).trim_end_matches(['-', '#'])
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_contain_parentheses() {
        let stat = "7 (a) (b) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20 0";
        assert_eq!(parse_stat(stat), Some(("a) (b", Duration::from_secs(2))));
        assert_eq!(parse_stat("7 (a) S 1 2"), None);
    }

    #[test]
    fn threads_of_a_pool_count_together() {
        assert_eq!(strip_index("pbft-verify-12"), "pbft-verify");
        assert_eq!(strip_index("core"), "core");
        assert_eq!(number_after("VmPeak:  9 kB\nVmRSS:\t  5 kB\n", "VmRSS:"), Some(5));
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
