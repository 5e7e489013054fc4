//! Finds out from Linux's `/proc` whether a process has a port open, so that a check can tell a running replica's ports from others'.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;

/// A socket in a table of `/proc`.
struct Socket {
    user: u32,
    /// The target of the links to it among a process's descriptors.
    name: String,
}

/// Whether the process has a socket with this local port. `protocol` is `tcp` or `udp`. Returns `None` if the system does not tell.
pub fn is_held_by(pid: u32, protocol: &str, port: u16) -> Option<bool> {
    let user = fs::metadata(format!("/proc/{pid}")).ok()?.uid();
    // A machine without IPv6 has no second table.
    let tables = ["", "6"].map(|family| File::open(format!("/proc/{pid}/net/{protocol}{family}")));
    let rows = tables.into_iter().flatten().flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    let mut sockets = rows.filter_map(|row| socket_on(port, &row));
    match open_files(pid) {
        Some(open_files) => Some(sockets.any(|socket| open_files.contains(&socket.name))),
        // Only root can list a replica's descriptors. The socket of another user is still not the replica's.
        None => sockets.all(|socket| socket.user != user).then_some(false),
    }
}

fn open_files(pid: u32) -> Option<BTreeSet<String>> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let targets = descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok());
    let files: BTreeSet<String> = targets.map(|target| target.display().to_string()).collect();
    // Root in a container may list the descriptors, but not follow them.
    (!files.is_empty()).then_some(files)
}

/// The socket in a row of a table, if it has this local port. The row's second field is `HOST:PORT` in hexadecimal, its eighth the
/// user, and its tenth the inode.
fn socket_on(port: u16, row: &str) -> Option<Socket> {
    let field = |index| row.split_whitespace().nth(index);
    let (_, local_port) = field(1)?.split_once(':')?;
    let socket = Socket { user: field(7)?.parse().ok()?, name: format!("socket:[{}]", field(9)?) };
    (u16::from_str_radix(local_port, 16) == Ok(port)).then_some(socket)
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
