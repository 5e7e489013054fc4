//! Resource usage as reported by the operating system. A value that is unavailable is `None`.

use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};
use std::path::Path;

/// Memory usage of this process.
pub struct Memory {
    pub virtual_bytes: u64,
    pub resident_bytes: u64,
}

#[cfg(target_os = "linux")]
pub fn memory() -> Option<Memory> {
    let pages = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = pages.split(' ').map_while(|pages| pages.parse::<u64>().ok());
    let mut bytes = || Some(pages.next()?.saturating_mul(rustix::param::page_size() as u64));
    Some(Memory { virtual_bytes: bytes()?, resident_bytes: bytes()? })
}

#[cfg(not(target_os = "linux"))]
pub const fn memory() -> Option<Memory> {
    None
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

/// The total size of a file system and the space available to this process.
#[derive(Clone, Copy)]
pub struct DiskSpace {
    pub size_bytes: u64,
    pub free_bytes: u64,
}

/// Returns the size and free space of the file system that holds `folder`.
pub fn disk_space(folder: &Path) -> Option<DiskSpace> {
    let disk = statvfs(folder).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Some(DiskSpace { size_bytes: bytes(disk.f_blocks), free_bytes: bytes(disk.f_bavail) })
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
        let space = disk_space(Path::new("/")).unwrap();
        assert!(space.size_bytes >= space.free_bytes && space.size_bytes > 0);
        assert!(disk_space(Path::new("/does/not/exist")).is_none());
        assert!(open_files().unwrap() > 0 && max_open_files().is_none_or(|max| max > 0));
    }
}
