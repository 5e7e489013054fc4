//! Opens the TCP ports of `[tcp]`, for peers whose networks block UDP.

use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::transport::checked_address;
use pbft_files::process::{max_open_files, raise_max_open_files};
use pbft_network::{Class, Endpoint, MAX_TCP_HANDSHAKES};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};

/// The file descriptors that stay free for the journal, the chunk files and the other replicas.
const RESERVED_FILES: usize = 1024;

struct Port {
    setting: &'static str,
    address: SocketAddr,
    /// The only class of peers that it accepts.
    only: Option<Class>,
}

/// `has_client_port` says whether clients have a UDP port of their own.
pub fn listen(home: &Home, endpoint: &Endpoint, has_client_port: bool) -> Result<(), HomeError> {
    for port in ports(home, has_client_port)? {
        endpoint.listen_tcp(port.address, port.only).map_err(|error| refusal(home, port.describe(&error)))?;
    }
    Ok(())
}

/// Opens and closes each port. One that is in use gives only a warning, because it may be free by the time of the start.
pub fn check(home: &Home) -> Result<Vec<String>, HomeError> {
    let mut warnings = Vec::new();
    for port in ports(home, false)? {
        match TcpListener::bind(checked_address(port.address)) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => warnings.push(port.describe(&error)),
            Err(error) => return Err(refusal(home, port.describe(&error))),
        }
    }
    Ok(warnings)
}

/// The ports to open, if the settings allow it.
fn ports(home: &Home, has_client_port: bool) -> Result<Vec<Port>, HomeError> {
    let tcp = home.tcp()?;
    let only = (has_client_port || tcp.listen_clients.is_some()).then_some(Class::Replica);
    let main = tcp.listen.map(|address| Port { setting: "tcp.listen", address, only });
    let for_clients = tcp.listen_clients.map(|address| Port { setting: "tcp.listen_clients", address, only: Some(Class::Client) });
    let ports: Vec<Port> = main.into_iter().chain(for_clients).collect();
    let http = home.config.http_address();
    if let Some(Port { setting, .. }) = ports.iter().find(|port| overlap(port.address, http)) {
        let reason = format!(
            "{setting} and the monitoring address {http} have the same TCP port: set http to another, such as \"127.0.0.1:7180\""
        );
        return Err(refusal(home, reason));
    }
    if !ports.is_empty() {
        reserve_files(home, ports.len())?;
    }
    Ok(ports)
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let shares_host = one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    shares_host && one.port() == other.port() && one.port() != 0
}

/// Each TCP connection takes a file descriptor, and a replica that cannot open its journal stops.
fn reserve_files(home: &Home, ports: usize) -> Result<(), HomeError> {
    let connections = MAX_TCP_HANDSHAKES.saturating_mul(ports).saturating_add(home.config.limits.client_connections);
    let needed = connections.saturating_add(RESERVED_FILES) as u64;
    let too_low = || max_open_files().filter(|limit| *limit < needed);
    if too_low().is_some() {
        raise_max_open_files();
    }
    let Some(limit) = too_low() else { return Ok(()) };
    let reason = format!(
        "[tcp] needs up to {needed} open files, but this process may have {limit}: raise its limit (LimitNOFILE, ulimit -n), or lower \
         limits.client_connections"
    );
    Err(refusal(home, reason))
}

fn refusal(home: &Home, reason: String) -> HomeError {
    HomeError::Config { path: home.path.join("config.toml"), reason }
}

impl Port {
    fn describe(&self, error: &io::Error) -> String {
        let advice = match error.kind() {
            ErrorKind::AddrInUse => "stop what listens there, or set another port",
            ErrorKind::PermissionDenied => "a port below 1024 needs CAP_NET_BIND_SERVICE; or forward it to a higher one",
            _ => "it needs an address of this machine",
        };
        format!("cannot listen on TCP address {} ({}): {error}; {advice}", self.address, self.setting)
    }
}
