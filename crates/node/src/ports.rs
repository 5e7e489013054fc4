//! The list of a replica's ports, which a start and `pbftd check` test in the same way.

use crate::error::RunError;
use crate::setup::held_ports::is_held_by;
use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::tcp;
use crate::telemetry::http::HttpError;
use pbft_network::{BindError, Settings, try_tcp, try_udp};
use std::io::ErrorKind;
use std::net::SocketAddr;

/// Refuses settings that use one port twice. A start would otherwise blame another process, and only after its recovery.
pub fn check_collisions(home: &Home) -> Result<(), HomeError> {
    let config = &home.config;
    let refuse = |reason| Err(HomeError::Config { path: home.path.join("config.toml"), reason });
    // Command-line options may have changed these since the home was loaded.
    if config.listen_clients.is_some_and(|clients| overlap(clients, config.listen)) {
        return refuse("listen and listen_clients must be different ports".to_owned());
    }
    let http = config.http_address();
    let tcp_ports = tcp::ports(home, false)?;
    if let Some(tcp::Port { setting, .. }) = tcp_ports.iter().find(|port| overlap(port.address, http)) {
        return refuse(format!(
            "{setting} and the monitoring address {http} have the same TCP port: set http to another, such as \"127.0.0.1:7180\""
        ));
    }
    if let [main, for_clients] = tcp_ports.as_slice()
        && overlap(main.address, for_clients.address)
    {
        let reason = "tcp.listen and tcp.listen_clients have the same TCP port: give each its own. To serve replicas and clients on \
                      one TCP port, set only tcp.listen, and neither tcp.listen_clients nor listen_clients";
        return refuse(reason.to_owned());
    }
    Ok(())
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let hosts = [one, other].map(|address| address.ip().to_canonical());
    let [first, second] = hosts;
    let shares_host = first == second || hosts.iter().any(|host| host.is_unspecified());
    shares_host && one.port() == other.port() && one.port() != 0
}

/// Whether the replica of a home runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Process {
    Stopped,
    /// It runs, with this process id if that is known.
    Running(Option<u32>),
}

impl Process {
    /// Whether an occupied port will be free once the replica has stopped. In doubt, a port counts as the running replica's own.
    fn holds(self, protocol: &str, address: SocketAddr) -> bool {
        match self {
            Self::Stopped => false,
            Self::Running(pid) => pid.and_then(|pid| is_held_by(pid, protocol, address.port())).unwrap_or(true),
        }
    }
}

/// Opens and closes each port. While the replica runs, a port that another process has gives only a warning.
pub fn try_ports(home: &Home, settings: &Settings, process: Process) -> Result<Vec<String>, RunError> {
    let mut failures: Vec<(&str, SocketAddr, RunError)> = Vec::new();
    let http = home.config.http_address();
    if let Err(error) = try_tcp(http) {
        failures.push(("tcp", http, HttpError::new(http, error).into()));
    }
    for address in settings.listen.into_iter().chain(settings.listen_clients) {
        let error = match try_udp(address) {
            Ok(()) => continue,
            Err(error) if error.kind() == ErrorKind::AddrInUse => BindError::AddressInUse { address },
            Err(source) => BindError::Socket { address: Some(address), source },
        };
        failures.push(("udp", address, error.into()));
    }
    for port in tcp::ports(home, settings.listen_clients.is_some())? {
        if let Err(error) = try_tcp(port.address) {
            failures.push(("tcp", port.address, port.failure(home, &error).into()));
        }
    }
    let mut warnings = Vec::new();
    for (protocol, address, error) in failures {
        if process == Process::Stopped || !error.is_port_in_use() {
            return Err(error);
        }
        if !process.holds(protocol, address) {
            warnings.push(format!("a start would fail now: {error}"));
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_addresses_overlap_if_they_share_a_port_and_a_host_or_a_wildcard() {
        for (one, other, expected) in [
            ("127.0.0.1:1", "127.0.0.1:1", true),
            ("0.0.0.0:1", "[::1]:1", true),
            ("[::]:1", "127.0.0.1:1", true),
            ("[::ffff:127.0.0.1]:1", "127.0.0.1:1", true),
            ("127.0.0.1:1", "127.0.0.2:1", false),
            ("127.0.0.1:1", "[::1]:1", false),
            ("0.0.0.0:1", "0.0.0.0:2", false),
            ("127.0.0.1:0", "127.0.0.1:0", false),
        ] {
            let (one, other): (SocketAddr, SocketAddr) = (one.parse().unwrap(), other.parse().unwrap());
            assert_eq!([overlap(one, other), overlap(other, one)], [expected; 2], "{one} and {other}");
        }
    }
}
