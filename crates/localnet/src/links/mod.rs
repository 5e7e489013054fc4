//! Emulates the network links of a local cluster, with UDP proxies on loopback.
//!
//! Every replica and client has a proxy that stands in for it. A datagram that A sends to B's proxy crosses the emulated link from
//! A to B, and then reaches B from A's proxy. A client gets its proxy when it first sends. A replica gets through only
//! from the port on which it listens.

mod directions;
mod forwarder;
mod link;

pub use link::Link;

use crate::ports::bind_checked_port;
use directions::{Directions, Site};
use forwarder::Forwarder;
use link::Direction;
use pbft_crypto::seeded::Rng;
use pbft_message::ReplicaId;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::{io, thread};

/// The emulated links among a cluster's replicas, and between them and the clients. Dropping it stops the proxies.
#[derive(Debug)]
pub struct Links {
    replicas: Vec<SocketAddr>,
    proxies: Vec<SocketAddr>,
    directions: Directions,
    /// The forwarding thread exits when this is closed.
    _stop: UnixStream,
}

impl Links {
    /// The name of the thread that forwards all datagrams.
    pub const THREAD: &str = "pbft-links";
    /// Maximum number of clients with a proxy. A further client takes over from the one that has been silent longest.
    pub const MAX_CLIENTS: usize = forwarder::MAX_CLIENTS;

    /// Starts perfect links. Replica i listens on `replicas[i]` and is reached at `proxies[i]`. The seed determines which datagrams
    /// are lost, delayed and duplicated.
    pub fn start(replicas: &[SocketAddr], proxies: &[SocketAddr], seed: u64) -> io::Result<Self> {
        let replicas: Vec<(Site, SocketAddr)> = (0..).map(|id| Site::Replica(ReplicaId(id))).zip(replicas.to_vec()).collect();
        let sites = || replicas.iter().map(|(site, _)| *site).chain([Site::Clients]);
        let pairs = sites().flat_map(|from| sites().filter(move |to| *to != from).map(move |to| (from, to)));
        let mut random = Rng::new(seed);
        let directions = Directions(Arc::new(Mutex::new(pairs.map(|pair| (pair, Direction::new(random.fork()))).collect())));
        let mut forwarder = Forwarder::new(directions.clone());
        for ((site, address), proxy) in replicas.iter().zip(proxies) {
            forwarder.open(*site, *address, bind_checked_port(*proxy)?)?;
        }
        let (stop, stopped) = UnixStream::pair()?;
        thread::Builder::new().name(Self::THREAD.to_owned()).spawn(move || forwarder.run(&stopped))?;
        Ok(Self {
            replicas: replicas.iter().map(|(_, address)| *address).collect(),
            proxies: proxies.to_vec(),
            directions,
            _stop: stop,
        })
    }

    /// The addresses at which the replicas are reached through the links, indexed by replica ID.
    pub fn proxies(&self) -> &[SocketAddr] {
        &self.proxies
    }

    /// The address on which a replica listens, and the one at which it is reached.
    pub fn endpoints(&self, replica: ReplicaId) -> Option<(SocketAddr, SocketAddr)> {
        self.replicas.get(replica.0 as usize).copied().zip(self.proxies.get(replica.0 as usize).copied())
    }

    /// Sets one direction of the link between two replicas.
    pub fn set(&self, from: ReplicaId, to: ReplicaId, link: Link) {
        self.set_where(link, |ends| ends == [Site::Replica(from), Site::Replica(to)]);
    }

    /// Sets both directions of every link.
    pub fn set_all(&self, link: Link) {
        self.set_where(link, |_| true);
    }

    /// Sets both directions of all links of a replica.
    pub fn set_around(&self, replica: ReplicaId, link: Link) {
        self.set_where(link, |ends| ends.contains(&Site::Replica(replica)));
    }

    /// Cuts all links of a replica.
    pub fn isolate(&self, replica: ReplicaId) {
        self.set_around(replica, Link::CUT);
    }

    /// Makes every link perfect.
    pub fn heal(&self) {
        self.set_all(Link::default());
    }

    /// The bytes of all datagrams that replicas have sent to each other, including the lost ones.
    pub fn bytes_between_replicas(&self) -> u64 {
        let directions = self.directions.lock();
        let between_replicas = directions.iter().filter(|(ends, _)| matches!(ends, (Site::Replica(_), Site::Replica(_))));
        between_replicas.map(|(_, direction)| direction.sent_bytes()).sum()
    }

    fn set_where(&self, link: Link, is_selected: impl Fn([Site; 2]) -> bool) {
        for (_, direction) in self.directions.lock().iter_mut().filter(|((from, to), _)| is_selected([*from, *to])) {
            direction.link = link;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::free_ports;
    use std::net::UdpSocket;
    use std::time::{Duration, Instant};

    fn socket() -> UdpSocket {
        bind("127.0.0.1:0")
    }

    fn client() -> UdpSocket {
        bind("0.0.0.0:0")
    }

    fn bind(address: &str) -> UdpSocket {
        let socket = UdpSocket::bind(address).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        socket
    }

    fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
        let mut buffer = [0; 2000];
        let (length, source) = socket.recv_from(&mut buffer).unwrap();
        (buffer[..length].to_vec(), source)
    }

    fn two_replicas() -> (Links, [UdpSocket; 2]) {
        let replicas = [socket(), socket()];
        let addresses = replicas.each_ref().map(|replica| replica.local_addr().unwrap());
        (Links::start(&addresses, &free_ports(2).unwrap(), 1).unwrap(), replicas)
    }

    #[test]
    fn a_proxy_waits_for_a_port_that_is_briefly_in_use() {
        let proxies = free_ports(1).unwrap();
        let inherited = bind_checked_port(proxies[0]).unwrap();
        thread::spawn(move || {
            thread::sleep(Duration::from_millis(100));
            drop(inherited);
        });
        let replica = socket();
        let _links = Links::start(&[replica.local_addr().unwrap()], &proxies, 1).unwrap();
        let client = client();
        client.send_to(b"request", proxies[0]).unwrap();
        assert_eq!(receive(&replica).0, b"request");
    }

    #[test]
    fn a_replica_does_not_pass_for_a_client_by_sending_from_a_new_port() {
        let (links, [replica, _]) = two_replicas();
        let (new_port, client) = (socket(), client());
        new_port.send_to(b"bypass", links.proxies()[0]).unwrap();
        client.send_to(b"request", links.proxies()[0]).unwrap();
        assert_eq!(receive(&replica).0, b"request");
    }

    #[test]
    fn a_proxy_port_that_stays_in_use_is_named_in_the_error() {
        let occupant = socket();
        let proxy = occupant.local_addr().unwrap();
        let error = Links::start(&free_ports(1).unwrap(), &[proxy], 1).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        assert!(error.to_string().starts_with(&format!("port {proxy}: ")), "{error}");
    }

    #[test]
    fn datagrams_arrive_delayed_and_in_order_from_the_senders_proxy() {
        let (links, [sender, receiver]) = two_replicas();
        let (delay, began) = (Duration::from_millis(20), Instant::now());
        links.set_all(Link { delay, ..Link::default() });
        sender.send_to(&[0; 1473], links.proxies()[1]).unwrap();
        for number in 0..50 {
            sender.send_to(&[number; 100], links.proxies()[1]).unwrap();
        }
        for number in 0..50 {
            assert_eq!(receive(&receiver), (vec![number; 100], links.proxies()[0]));
            assert!(began.elapsed() >= delay);
        }
        assert_eq!(links.bytes_between_replicas(), 5000);
    }

    #[test]
    fn each_client_gets_its_own_answers_and_is_not_counted() {
        let (links, [replica, _]) = two_replicas();
        let clients = [client(), client()];
        for (number, client) in (0..).zip(&clients) {
            client.send_to(&[number], links.proxies()[0]).unwrap();
        }
        for (question, source) in [receive(&replica), receive(&replica)] {
            replica.send_to(&question, source).unwrap();
        }
        assert_eq!(clients.each_ref().map(receive), [0, 1].map(|number| (vec![number], links.proxies()[0])));
        assert_eq!(links.bytes_between_replicas(), 0);
    }
}
