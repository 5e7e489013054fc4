//! Checks the ports that `--base-port` selects.

use crate::check_port;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

/// Returns `count` loopback addresses with consecutive ports from `base`. Fails unless all are free.
pub fn consecutive_ports(base: u16, count: u32) -> Result<Vec<SocketAddr>, Failure> {
    let port = |number: u32| u16::try_from(number).ok().and_then(|number| base.checked_add(number));
    let too_high =
        || Failure::new(ExitCode::Usage, "Port", format!("--base-port {base} is too high for {count} consecutive ports"));
    let addresses: Vec<SocketAddr> = (0..count)
        .map(|number| port(number).map(|port| (Ipv4Addr::LOCALHOST, port).into()))
        .collect::<Option<_>>()
        .ok_or_else(too_high)?;
    for address in &addresses {
        check_port(*address).map_err(|error| unusable(*address, &error))?;
    }
    Ok(addresses)
}

fn unusable(address: SocketAddr, error: &io::Error) -> Failure {
    let message = match error.kind() {
        io::ErrorKind::AddrInUse => format!("port {address} is in use: stop the program using it, or choose another --base-port"),
        _ => format!("cannot listen on port {address}: {error}; choose another --base-port"),
    };
    Failure::new(ExitCode::Io, "Port", message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    #[test]
    fn a_port_in_use_is_named_in_the_error() {
        let used = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = used.local_addr().unwrap().port();
        let failure = consecutive_ports(port, 1).unwrap_err();
        assert_eq!((failure.exit, failure.code), (ExitCode::Io, "Port"));
        assert!(failure.message.contains(&format!("127.0.0.1:{port} is in use")), "{failure}");
    }

    #[test]
    fn a_port_in_use_for_tcp_only_is_rejected() {
        let used = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let failure = consecutive_ports(used.local_addr().unwrap().port(), 1).unwrap_err();
        assert_eq!((failure.exit, failure.code), (ExitCode::Io, "Port"));
    }

    #[test]
    fn ports_end_at_65535() {
        let failure = consecutive_ports(65535, 2).unwrap_err();
        assert_eq!((failure.exit, failure.code), (ExitCode::Usage, "Port"));
    }
}
