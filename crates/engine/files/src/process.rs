//! This process's resource usage, from the operating system's files. A value that is unavailable is `None`.

use procfs_core::FromRead;
use procfs_core::process::StatM;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Memory usage of this process.
pub struct Memory {
    /// The size of the address space.
    pub virtual_bytes: u64,
    /// The part that is in RAM.
    pub resident_bytes: u64,
}

/// The process's memory usage, which is known only on Linux.
pub fn memory() -> Option<Memory> {
    let pages = StatM::from_file("/proc/self/statm").ok()?;
    let bytes = |pages: u64| pages.saturating_mul(rustix::param::page_size() as u64);
    Some(Memory { virtual_bytes: bytes(pages.size), resident_bytes: bytes(pages.resident) })
}

/// Number of open file descriptors, sockets included.
pub fn open_files() -> Option<usize> {
    let descriptors = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    Some(std::fs::read_dir(descriptors).ok()?.count())
}

/// Limit on open file descriptors, or `None` if unlimited.
pub fn max_open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises that limit as far as the process may. The usual one of 1024 is below a server's limit on connections.
pub fn raise_max_open_files() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// The CPU time of all threads, user and system.
pub fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_usage_is_plausible() {
        if cfg!(target_os = "linux") {
            let memory = memory().unwrap();
            assert!(memory.resident_bytes > 0 && memory.virtual_bytes >= memory.resident_bytes);
        }
        assert!(open_files().unwrap() > 0 && max_open_files().is_none_or(|max| max > 0));
        assert!(cpu_time() > Duration::ZERO);
    }
}
