//! The thread that receives datagrams at the proxies and delivers each when it is due.
//!
//! It waits in `poll`, because tokio's timers would add up to a millisecond to every delay.

use super::directions::{Directions, Site};
use super::link::MTU;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::SockRef;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// The most clients whose traffic one proxy carries.
pub(super) const MAX_CLIENTS: usize = 512;

/// Receive buffer of a proxy, so that bursts are lost only where the link says so.
const SOCKET_BUFFER: usize = 4 << 20;
/// Maximum number of datagrams in transit on all links together.
const MAX_IN_TRANSIT: usize = 1 << 17;
/// Maximum number of datagrams read from one proxy between deliveries.
const MAX_BURST: usize = 64;
/// A client that is silent for this long is gone: connections send keep-alives more often.
const CLIENT_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The socket that stands in for one replica or client.
struct Proxy {
    socket: UdpSocket,
    site: Site,
    last_sent: Instant,
}

struct Datagram {
    source: SocketAddr,
    destination: SocketAddr,
    bytes: Vec<u8>,
}

pub struct Forwarder {
    directions: Directions,
    /// The proxies, by the real address that they stand in for.
    proxies: BTreeMap<SocketAddr, Proxy>,
    /// Datagrams by arrival time, then by a serial number that keeps their order.
    in_transit: BTreeMap<(Instant, u64), Datagram>,
    serial: u64,
}

impl Forwarder {
    pub const fn new(directions: Directions) -> Self {
        Self { directions, proxies: BTreeMap::new(), in_transit: BTreeMap::new(), serial: 0 }
    }

    /// Opens a proxy on `socket` for the replica or client at `real`.
    pub fn open(&mut self, site: Site, real: SocketAddr, socket: UdpSocket) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        let _ = SockRef::from(&socket).set_recv_buffer_size(SOCKET_BUFFER);
        self.proxies.insert(real, Proxy { socket, site, last_sent: Instant::now() });
        Ok(())
    }

    /// Forwards datagrams until the other end of `stopped` is closed.
    pub fn run(mut self, stopped: &UnixStream) {
        while let Some(readable) = self.wait(stopped) {
            self.deliver();
            for destination in readable {
                self.receive(destination);
                self.deliver();
            }
        }
    }

    /// Waits until a datagram is due or has been received. Returns the readable proxies, or `None` to stop.
    fn wait(&self, stopped: &UnixStream) -> Option<Vec<SocketAddr>> {
        let sockets = self.proxies.values().map(|proxy| PollFd::new(&proxy.socket, PollFlags::IN));
        let mut events: Vec<PollFd<'_>> = sockets.chain([PollFd::new(stopped, PollFlags::IN)]).collect();
        let due = self.in_transit.keys().next().map(|(due, _)| due.saturating_duration_since(Instant::now()));
        // After an interruption by a signal, no socket is marked as ready.
        let _ = poll(&mut events, due.and_then(|due| Timespec::try_from(due).ok()).as_ref());
        let is_running = events.pop()?.revents().is_empty();
        let readable = self.proxies.keys().zip(events).filter(|(_, event)| !event.revents().is_empty());
        is_running.then(|| readable.map(|(real, _)| *real).collect())
    }

    fn deliver(&mut self) {
        let now = Instant::now();
        while let Some(entry) = self.in_transit.first_entry().filter(|entry| entry.key().0 <= now) {
            let Datagram { source, destination, bytes } = entry.remove();
            // If the send fails, the datagram is lost, as on a real network.
            let _ = self.proxies.get(&source).map(|proxy| proxy.socket.send_to(&bytes, destination));
        }
    }

    /// Puts the datagrams that wait at the proxy of `destination` on their links.
    fn receive(&mut self, destination: SocketAddr) {
        let mut buffer = [0; MTU]; // a truncated datagram still exceeds the MTU with its headers
        for _ in 0..MAX_BURST {
            let Some(proxy) = self.proxies.get(&destination) else { return };
            let (to, Ok((length, source))) = (proxy.site, proxy.socket.recv_from(&mut buffer)) else { return };
            let now = Instant::now();
            if to != Site::Clients && !self.proxies.contains_key(&source) && is_client(source) {
                self.admit_client(source);
            }
            let Some(sender) = self.proxies.get_mut(&source) else { continue };
            sender.last_sent = now;
            let arrivals = self.directions.lock().get_mut(&(sender.site, to)).map(|direction| direction.send(now, length));
            for arrival in arrivals.into_iter().flatten().flatten() {
                if self.in_transit.len() < MAX_IN_TRANSIT {
                    self.serial = self.serial.wrapping_add(1);
                    let bytes = buffer.get(..length).unwrap_or_default().to_vec();
                    self.in_transit.insert((arrival, self.serial), Datagram { source, destination, bytes });
                }
            }
        }
    }

    /// Opens a proxy for a new client, after closing those of departed clients.
    fn admit_client(&mut self, client: SocketAddr) {
        self.proxies.retain(|_, proxy| proxy.site != Site::Clients || proxy.last_sent.elapsed() < CLIENT_IDLE_TIMEOUT);
        let clients = || self.proxies.iter().filter(|(_, proxy)| proxy.site == Site::Clients);
        let oldest = clients().min_by_key(|(_, proxy)| proxy.last_sent).map(|(real, _)| *real);
        if let Some(oldest) = oldest.filter(|_| clients().count() >= MAX_CLIENTS) {
            self.proxies.remove(&oldest);
        }
        // Without a proxy the client's datagram is lost, and its next one tries again.
        let _ = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|socket| self.open(Site::Clients, client, socket));
    }
}

/// Whether an unknown sender is a client. Otherwise it is a replica that dials from a new port, which must not bypass its links.
///
/// A client binds its port on all addresses, and a replica only on 127.0.0.1, which leaves the port free on the others.
fn is_client(sender: SocketAddr) -> bool {
    match UdpSocket::bind((Ipv4Addr::new(127, 0, 0, 2), sender.port())) {
        // macOS has only one loopback address of IPv4.
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            UdpSocket::bind((Ipv6Addr::LOCALHOST, sender.port())).is_err()
        }
        outcome => outcome.is_err(),
    }
}
