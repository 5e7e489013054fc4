//! A TCP or Unix socket on which the gateway listens.

use super::config::BindError;
use super::socket;
use super::url::{Address, ListenUrl};
use crate::tls::{Socket, Tls};
use std::fs;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use tokio::net::{TcpListener, UnixListener};
use tokio_util::either::Either;

const WRITABLE_BY_OTHERS: u32 = 0o002;

/// The services and settings that a listener offers to its connections.
pub struct Site {
    pub url: ListenUrl,
    pub tls: Option<Arc<Tls>>,
    /// Whether it has etcd's API, and not only the pages for metrics and health.
    pub serves_calls: bool,
}

impl Site {
    pub fn is_private_socket(&self) -> bool {
        matches!(&self.url.address, Address::Unix(path) if keeps_others_out(path))
    }
}

pub struct Listener {
    socket: Either<TcpListener, UnixListener>,
    pub site: Arc<Site>,
}

/// A new connection.
pub struct Arrival {
    pub socket: Socket,
    /// The client's address, for the log.
    pub peer: String,
    /// The client's user ID, if it came through a Unix socket that other users cannot connect to.
    pub local_user: Option<u32>,
    pub site: Arc<Site>,
}

impl Listener {
    pub fn bind(mut site: Site) -> Result<Self, BindError> {
        let socket = match site.url.address.clone() {
            Address::Tcp(address) => {
                let failed = |source: io::Error| BindError::Listen { address, source };
                let listener = socket::listen(address).map_err(failed)?;
                site.url.address = Address::Tcp(SocketAddr::new(address.ip(), listener.local_addr().map_err(failed)?.port()));
                Either::Left(listener)
            }
            Address::Unix(path) => Either::Right(bind_unix(&path).map_err(|source| BindError::UnixSocket { path, source })?),
        };
        Ok(Self { socket, site: Arc::new(site) })
    }

    pub async fn accept(&self) -> io::Result<Arrival> {
        let (socket, peer) = match &self.socket {
            Either::Left(listener) => {
                let (socket, peer) = listener.accept().await?;
                // This fails only if the client has already reset the connection.
                let _ = socket::configure(&socket);
                // A wildcard address reports IPv4 clients in the form of IPv6.
                (Either::Left(socket), SocketAddr::new(peer.ip().to_canonical(), peer.port()).to_string())
            }
            Either::Right(listener) => (Either::Right(listener.accept().await?.0), self.site.url.to_string()),
        };
        let local_user = match &socket {
            // The owner may change the mode while the gateway runs.
            Either::Right(unix) if self.site.is_private_socket() => unix.peer_cred().ok().map(|peer| peer.uid()),
            _ => None,
        };
        Ok(Arrival { socket, peer, local_user, site: self.site.clone() })
    }
}

/// Connecting takes the right to write. The socket's group is the owner's way to admit further users.
fn keeps_others_out(socket: &Path) -> bool {
    socket.metadata().is_ok_and(|file| file.mode() & WRITABLE_BY_OTHERS == 0)
}

/// Replaces the socket of a process that has ended, but never one in use or another kind of file.
fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    let is_socket = path.symlink_metadata().is_ok_and(|file| file.file_type().is_socket());
    if !is_socket && path.exists() {
        return Err(io::Error::new(ErrorKind::AddrInUse, "another kind of file has this name"));
    }
    if is_socket && UnixStream::connect(path).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
        fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_abandoned_socket_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let [socket, file] = ["socket", "file"].map(|name| folder.path().join(name));
        fs::write(&file, "data").unwrap();
        let listener = bind_unix(&socket).unwrap();
        assert_eq!([&socket, &file].map(|path| bind_unix(path).unwrap_err().kind()), [ErrorKind::AddrInUse; 2]);
        drop(listener);
        assert!(bind_unix(&socket).is_ok());
    }
}
