//! Opens the TCP ports of `[tcp]`, for peers whose networks block UDP.

use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use pbft_network::{Class, Endpoint, MAX_TCP_HANDSHAKES};
use pbft_os::process::{max_open_files, raise_max_open_files};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

/// The file descriptors that stay free for the journal, the chunk files and the other replicas.
const RESERVED_FILES: usize = 1024;

pub struct Port {
    pub setting: &'static str,
    pub address: SocketAddr,
    /// The only class of peers that it accepts.
    only: Option<Class>,
}

/// `has_client_port` says whether clients have a UDP port of their own.
pub fn listen(home: &Home, endpoint: &Endpoint, has_client_port: bool) -> Result<(), HomeError> {
    for port in ports(home, has_client_port)? {
        endpoint.listen_tcp(port.address, port.only).map_err(|error| port.failure(home, &error))?;
    }
    Ok(())
}

/// The ports to open, if the settings allow it.
pub fn ports(home: &Home, has_client_port: bool) -> Result<Vec<Port>, HomeError> {
    let tcp = home.config.tcp;
    let only = (has_client_port || tcp.listen_clients.is_some()).then_some(Class::Replica);
    let main = tcp.listen.map(|address| Port { setting: "tcp.listen", address, only });
    let for_clients = tcp.listen_clients.map(|address| Port { setting: "tcp.listen_clients", address, only: Some(Class::Client) });
    let ports: Vec<Port> = main.into_iter().chain(for_clients).collect();
    if !ports.is_empty() {
        reserve_files(home, ports.len())?;
    }
    Ok(ports)
}

/// The most file descriptors that the TCP connections can take.
pub fn max_connections(home: &Home) -> Result<usize, HomeError> {
    let ports = ports(home, false)?.len();
    Ok(if ports == 0 { 0 } else { connections(home, ports) })
}

fn connections(home: &Home, ports: usize) -> usize {
    MAX_TCP_HANDSHAKES.saturating_mul(ports).saturating_add(home.config.limits.client_connections)
}

/// Each TCP connection takes a file descriptor, and a replica that cannot open its journal stops.
fn reserve_files(home: &Home, ports: usize) -> Result<(), HomeError> {
    let needed = connections(home, ports).saturating_add(RESERVED_FILES) as u64;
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
    /// The error of a replica that cannot open this port.
    pub fn failure(&self, home: &Home, error: &io::Error) -> HomeError {
        let advice = match error.kind() {
            ErrorKind::AddrInUse => return HomeError::TcpPortInUse { setting: self.setting, address: self.address },
            ErrorKind::PermissionDenied => "a port below 1024 needs CAP_NET_BIND_SERVICE; or forward it to a higher one",
            _ => "it needs an address of this machine",
        };
        refusal(home, format!("cannot listen on TCP address {} ({}): {error}; {advice}", self.address, self.setting))
    }
}
