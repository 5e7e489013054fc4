//! Binds sockets, so that a wildcard address serves both IPv4 and IPv6.

use socket2::{Domain, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::TcpListener;

/// Listens on a TCP port. `0.0.0.0` and `[::]` both stand for all addresses of the machine, of IPv4 and of IPv6 if it has that.
///
/// `backlog` is the number of connections that may wait to be accepted. Must be called within a tokio runtime.
pub fn listen_tcp(address: SocketAddr, backlog: u16) -> io::Result<TcpListener> {
    let socket = bind_socket(address, Type::STREAM)?;
    socket.listen(backlog.into())?;
    TcpListener::from_std(socket.into())
}

/// Fails if [`listen_tcp`] could not open the address now. It accepts no connection, and needs no runtime.
pub fn try_tcp(address: SocketAddr) -> io::Result<()> {
    bind_socket(address, Type::STREAM).map(drop)
}

/// Fails if an endpoint could not listen on the UDP address now.
pub fn try_udp(address: SocketAddr) -> io::Result<()> {
    bind_socket(address, Type::DGRAM).map(drop)
}

/// Binds a non-blocking socket, with the same meaning of wildcards.
pub(crate) fn bind_socket(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    if !address.ip().is_unspecified() {
        return bind_exactly(address, kind);
    }
    match bind_exactly((Ipv6Addr::UNSPECIFIED, address.port()).into(), kind) {
        Err(error) if address.is_ipv4() || error.kind() != ErrorKind::AddrInUse => {
            bind_exactly((Ipv4Addr::UNSPECIFIED, address.port()).into(), kind)
        }
        outcome => outcome,
    }
}

fn bind_exactly(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    if kind == Type::STREAM {
        // After a restart, connections of the previous process may still be in TIME_WAIT.
        socket.set_reuse_address(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{IpAddr, TcpStream};

    #[tokio::test]
    async fn either_wildcard_serves_each_protocol_that_the_machine_has() {
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let listener = listen_tcp(wildcard.parse().unwrap(), 8).unwrap();
            let port = listener.local_addr().unwrap().port();
            let hosts: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            assert_eq!(hosts.map(|host| TcpStream::connect((host, port)).is_ok()), [true, has_ipv6], "{wildcard}");
        }
    }

    #[test]
    fn trying_the_ipv6_wildcard_finds_a_port_that_only_ipv6_has_taken() {
        let (Ok(tcp), Ok(udp)) = (std::net::TcpListener::bind("[::1]:0"), std::net::UdpSocket::bind("[::1]:0")) else { return };
        let wildcard = |taken: io::Result<SocketAddr>| SocketAddr::from((Ipv6Addr::UNSPECIFIED, taken.unwrap().port()));
        assert_eq!(try_tcp(wildcard(tcp.local_addr())).unwrap_err().kind(), ErrorKind::AddrInUse);
        assert_eq!(try_udp(wildcard(udp.local_addr())).unwrap_err().kind(), ErrorKind::AddrInUse);
    }
}
