//! The space on a disk, as reported by the operating system.

use rustix::fs::statvfs;
use std::path::Path;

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
    fn disk_space_is_plausible() {
        let space = disk_space(Path::new("/")).unwrap();
        assert!(space.size_bytes >= space.free_bytes && space.size_bytes > 0);
        assert!(disk_space(Path::new("/does/not/exist")).is_none());
    }
}
