//! Finds free loopback ports that stay available while their replica is down.
//!
//! The ports lie below the ephemeral range of Linux and macOS, so the kernel does not assign them to outgoing connections. They
//! are divided into blocks. A process locks a block by keeping the block's first port bound until it exits, and hands out each
//! of the other ports once. No two callers get the same port, even if they are in different processes.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

const PORTS: Range<u16> = 10_000..32_000;
const BLOCK_SIZE: u16 = 100;
const MAX_BIND_WAIT: Duration = Duration::from_secs(5);
const BIND_INTERVAL: Duration = Duration::from_millis(5);

/// Checks that `address` is free for both UDP and TCP. A replica uses one port number for QUIC and HTTP.
pub fn check_port(address: SocketAddr) -> io::Result<()> {
    UdpSocket::bind(address)?;
    TcpListener::bind(address).map(drop)
}

/// Returns `count` free loopback addresses, reserved until this process exits.
pub fn free_ports(count: u32) -> io::Result<Vec<SocketAddr>> {
    static ALLOCATOR: Mutex<Allocator> = Mutex::new(Allocator::new());
    let mut allocator = ALLOCATOR.lock().unwrap_or_else(PoisonError::into_inner);
    (0..count).map(|_| allocator.allocate()).collect()
}

/// Binds a port that has just been checked, and waits if it is in use.
///
/// If another thread started a child process during the check, the child holds a copy of the check's socket until it calls `exec`.
pub fn bind_checked_port(address: SocketAddr) -> io::Result<UdpSocket> {
    let began = Instant::now();
    loop {
        match UdpSocket::bind(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && began.elapsed() < MAX_BIND_WAIT => {}
            bound => return bound.map_err(|error| io::Error::new(error.kind(), format!("port {address}: {error}"))),
        }
        thread::sleep(BIND_INTERVAL);
    }
}

struct Allocator {
    /// The sockets that lock this allocator's blocks.
    locks: Vec<UdpSocket>,
    /// The rest of the newest block.
    unused: Range<u16>,
}

impl Allocator {
    const fn new() -> Self {
        Self { locks: Vec::new(), unused: 0..0 }
    }

    fn allocate(&mut self) -> io::Result<SocketAddr> {
        loop {
            if let Some(address) = self.unused.by_ref().map(loopback).find(|address| check_port(*address).is_ok()) {
                return Ok(address);
            }
            let mut blocks = PORTS.step_by(BLOCK_SIZE.into());
            let locked = blocks.find_map(|first| Some((first, UdpSocket::bind(loopback(first)).ok()?)));
            let (first, lock) = locked.ok_or_else(|| io::Error::other(format!("no loopback port in {PORTS:?} can be opened")))?;
            self.locks.push(lock);
            self.unused = first.saturating_add(1)..first.saturating_add(BLOCK_SIZE);
        }
    }
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn independent_allocators_never_return_the_same_port() {
        let mut allocators = [Allocator::new(), Allocator::new()];
        let ports: BTreeSet<_> = (0..300).map(|turn| allocators[turn % 2].allocate().unwrap()).collect();
        assert_eq!(ports.len(), 300);
    }
}
