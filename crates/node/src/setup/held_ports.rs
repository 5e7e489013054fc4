//! Finds out from Linux's `/proc` whether a process has a port open, so that a check can tell a running replica's ports from others'.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Whether the process has a socket with this local port. `protocol` is `tcp` or `udp`. Returns `None` if the system does not tell.
pub fn is_held_by(pid: u32, protocol: &str, port: u16) -> Option<bool> {
    let targets = descriptors(pid)?.filter_map(|descriptor| fs::read_link(descriptor).ok());
    let open_files: BTreeSet<String> = targets.map(|target| target.display().to_string()).collect();
    // A machine without IPv6 has no second table.
    let tables = ["", "6"].map(|family| File::open(format!("/proc/{pid}/net/{protocol}{family}")));
    let mut rows = tables.into_iter().flatten().flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    Some(rows.any(|row| socket_on(port, &row).is_some_and(|socket| open_files.contains(&socket))))
}

/// Whether the process has this file or directory open. An id from another container names an unrelated process here, or none.
pub fn has_open(pid: u32, path: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    let Some(wanted) = identity(path) else { return false };
    descriptors(pid).is_some_and(|mut all| all.any(|descriptor| identity(&descriptor) == Some(wanted)))
}

fn descriptors(pid: u32) -> Option<impl Iterator<Item = PathBuf>> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
    Some(entries.flatten().map(|entry| entry.path()))
}

/// The name of the socket in a row of a table, if it has this local port. The row's second field is `HOST:PORT` in hexadecimal, and
/// its tenth the inode.
fn socket_on(port: u16, row: &str) -> Option<String> {
    let field = |index| row.split_whitespace().nth(index);
    let (_, local_port) = field(1)?.split_once(':')?;
    let inode = field(9)?;
    (u16::from_str_radix(local_port, 16) == Ok(port)).then(|| format!("socket:[{inode}]"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    #[test]
    fn a_process_holds_the_ports_that_it_has_opened() {
        let own = std::process::id();
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert_eq!(is_held_by(own, "tcp", tcp.local_addr().unwrap().port()), Some(true));
        assert_eq!(is_held_by(own, "udp", udp.local_addr().unwrap().port()), Some(true));
        assert_eq!(is_held_by(own, "tcp", 1), Some(false));
        assert_eq!(is_held_by(u32::MAX, "tcp", 1), None);
    }
}
