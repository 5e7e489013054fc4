//! A minimal HTTP client for a replica's own pages, used by `pbftd healthcheck`, `pbft status` and `pbft snapshot save`.

use crate::telemetry::status_page::StatusPage;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

/// Timeout for each of connecting, writing and reading.
const TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RESPONSE_BYTES: u64 = 32 << 20;

/// Queries `/readyz` at `address`. Returns whether the replica is ready, and the response body, which gives the reason if not.
pub fn healthcheck(address: SocketAddr) -> io::Result<(bool, String)> {
    get(address, "/readyz")
}

/// Queries `/status` at `address`.
pub fn fetch_status(address: SocketAddr) -> io::Result<StatusPage> {
    Ok(serde_json::from_str(&get(address, "/status")?.1)?)
}

/// Fetches a page. Returns whether the status is 200, and the body.
pub(super) fn get(address: SocketAddr, path: &str) -> io::Result<(bool, String)> {
    let mut stream = TcpStream::connect_timeout(&reachable(address), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: {address}\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response)?;
    let is_ok = response.starts_with("HTTP/1.1 200 ");
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body.trim());
    Ok((is_ok, body.to_owned()))
}

/// Replaces a wildcard listen address with the loopback address. Either wildcard serves IPv4, which every machine has.
fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = if address.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { address.ip() };
    SocketAddr::new(ip, address.port())
}
