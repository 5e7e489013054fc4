//! A process's resource usage and locks, from the operating system's files. A value that is unavailable is `None`.

use procfs_core::process::StatM;
use procfs_core::{FromRead, Locks, ProcessCGroups};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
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

/// The bytes of memory that the process may use, which is known only on Linux: the lowest limit of its container, its systemd unit
/// and the machine.
pub fn max_memory() -> Option<u64> {
    max_memory_under(Path::new("/"))
}

fn max_memory_under(root: &Path) -> Option<u64> {
    let mut limits = Vec::from_iter(installed_memory(&root.join("proc/meminfo")));
    let groups = ProcessCGroups::from_file(root.join("proc/self/cgroup")).map(|groups| groups.0).unwrap_or_default();
    for group in groups {
        let (mount, names): (&str, &[&str]) = if group.hierarchy == 0 {
            ("sys/fs/cgroup", &["memory.max", "memory.high"])
        } else if group.controllers.iter().any(|controller| controller == "memory") {
            ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
        } else {
            continue;
        };
        // The limits of the enclosing groups apply too. A container may also see its own group at the top of the mount.
        for ancestor in Path::new(group.pathname.trim_start_matches('/')).ancestors() {
            let directory = root.join(mount).join(ancestor);
            limits.extend(names.iter().filter_map(|name| read_number(&directory.join(name))));
        }
    }
    limits.into_iter().min()
}

fn installed_memory(meminfo: &Path) -> Option<u64> {
    let text = fs::read_to_string(meminfo).ok()?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: u64 = total.split_whitespace().next()?.parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// A group without a limit has the word "max" instead.
fn read_number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// Number of open file descriptors, sockets included.
pub fn open_files() -> Option<usize> {
    let descriptors = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    Some(fs::read_dir(descriptors).ok()?.count())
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

/// Whether a process has locked a file, which is known only on Linux. It works for a replica too, whose open files only root can list.
pub fn holds_lock(pid: u32, file: &Path) -> bool {
    let (Ok(Locks(locks)), Ok(file)) = (Locks::from_file("/proc/locks"), file.metadata()) else { return false };
    // The devices are not compared, because Btrfs and overlays give a file another one than its lock.
    locks.iter().any(|lock| lock.pid == Some(pid.cast_signed()) && lock.inode == file.ino())
}

/// The CPU time of all threads, user and system.
pub fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_on_memory_applies_under_either_version_of_cgroups() {
        let limit = |groups: &str, files: &[(&str, &str)]| {
            let root = tempfile::tempdir().unwrap();
            let process = [("proc/self/cgroup", groups), ("proc/meminfo", "MemTotal:    8 kB\nMemFree:     1 kB\n")];
            for (name, text) in process.iter().chain(files) {
                let file = root.path().join(name);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, text).unwrap();
            }
            max_memory_under(root.path())
        };
        assert_eq!(limit("0::/\n", &[("sys/fs/cgroup/memory.max", "max\n")]), Some(8192));
        assert_eq!(limit("0::/\n", &[("sys/fs/cgroup/memory.max", "500\n")]), Some(500));
        let nested = [("sys/fs/cgroup/slice/unit/memory.max", "700\n"), ("sys/fs/cgroup/slice/memory.high", "600\n")];
        assert_eq!(limit("0::/slice/unit\n", &nested), Some(600));
        let container = [("sys/fs/cgroup/memory/memory.limit_in_bytes", "400\n")];
        assert_eq!(limit("4:memory:/docker/a\n1:cpu:/\n0::/\n", &container), Some(400));
    }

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
