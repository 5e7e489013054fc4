//! Network fault injection: a UDP proxy on each link between two replicas.

use pbft_message::ReplicaId;
use pbft_random::Rng;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The faults applied to the datagrams in one direction of a link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fault {
    /// Whether all datagrams are dropped.
    pub cut: bool,
    /// The percentage of datagrams that are dropped.
    pub loss: u64,
    /// The percentage of datagrams that are duplicated.
    pub duplication: u64,
    /// The minimum delay.
    pub delay: Duration,
    /// The maximum random extra delay, which reorders datagrams.
    pub jitter: Duration,
}

/// A sender and a receiver.
type Direction = (ReplicaId, ReplicaId);

/// The proxies between all replicas of a network. Of two replicas, the one with the lower ID dials, so only it is given the proxy's
/// address; replies return through the same proxy. A seed determines which datagrams are dropped, delayed and duplicated.
#[derive(Debug)]
pub struct Links {
    faults: Arc<Mutex<BTreeMap<Direction, Fault>>>,
    proxies: BTreeMap<Direction, SocketAddr>,
    tasks: Vec<JoinHandle<()>>,
}

impl Links {
    /// Starts proxies between the replicas at these addresses, without faults.
    pub(crate) async fn start(addresses: &[SocketAddr], seed: u64) -> Self {
        let mut links = Self { faults: Arc::default(), proxies: BTreeMap::new(), tasks: Vec::new() };
        let numbered: Vec<(ReplicaId, SocketAddr)> = (0..).map(ReplicaId).zip(addresses.iter().copied()).collect();
        let mut random = Rng::new(seed);
        for (dialler, dialler_address) in &numbered {
            for (listener, listener_address) in numbered.iter().filter(|(listener, _)| listener > dialler) {
                let (dialler_side, listener_side) = (socket().await, socket().await);
                links.proxies.insert((*dialler, *listener), dialler_side.local_addr().unwrap());
                let (to, from) = ((*dialler, *listener), (*listener, *dialler));
                links.forward(to, &dialler_side, &listener_side, *listener_address, random.next_u64());
                links.forward(from, &listener_side, &dialler_side, *dialler_address, random.next_u64());
            }
        }
        links
    }

    /// The address that `from` dials to reach `to`.
    pub(crate) fn proxy(&self, from: ReplicaId, to: ReplicaId) -> Option<SocketAddr> {
        self.proxies.get(&(from, to)).copied()
    }

    /// Sets the faults in one direction.
    pub fn set(&self, from: ReplicaId, to: ReplicaId, fault: Fault) {
        self.faults.lock().unwrap().insert((from, to), fault);
    }

    /// Sets the faults in both directions of every link.
    pub fn set_all(&self, fault: Fault) {
        for (from, to) in self.proxies.keys() {
            self.set(*from, *to, fault);
            self.set(*to, *from, fault);
        }
    }

    /// Cuts a replica off from all others.
    pub fn isolate(&self, replica: ReplicaId) {
        let fault = Fault { cut: true, ..Fault::default() };
        for (from, to) in self.proxies.keys().filter(|(from, to)| *from == replica || *to == replica) {
            self.set(*from, *to, fault);
            self.set(*to, *from, fault);
        }
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.faults.lock().unwrap().clear();
    }

    /// Spawns the task that forwards one direction of a link.
    fn forward(&mut self, direction: Direction, inlet: &Arc<UdpSocket>, outlet: &Arc<UdpSocket>, to: SocketAddr, seed: u64) {
        let (inlet, outlet, faults) = (inlet.clone(), outlet.clone(), self.faults.clone());
        self.tasks.push(tokio::spawn(async move {
            let mut random = Rng::new(seed);
            let mut buffer = vec![0; 65_536];
            loop {
                // An error means that an earlier datagram was undeliverable because the replica is down.
                let Ok((length, _)) = inlet.recv_from(&mut buffer).await else { continue };
                let fault = faults.lock().unwrap().get(&direction).copied().unwrap_or_default();
                let copies = if random.percent(fault.duplication) { 2 } else { 1 };
                for _ in 0..copies {
                    let lost = random.percent(fault.loss);
                    let delay = fault.delay + fault.jitter.mul_f64(random.below(1000) as f64 / 1000.0);
                    if !lost && !fault.cut {
                        send_after(&outlet, to, &buffer[..length], delay).await;
                    }
                }
            }
        }));
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

async fn socket() -> Arc<UdpSocket> {
    Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap())
}

/// Sends a datagram after `delay`. If the send fails, the datagram is lost, as on a real network.
async fn send_after(outlet: &Arc<UdpSocket>, to: SocketAddr, datagram: &[u8], delay: Duration) {
    if delay.is_zero() {
        let _ = outlet.send_to(datagram, to).await;
        return;
    }
    let (outlet, datagram) = (outlet.clone(), datagram.to_vec());
    tokio::spawn(async move {
        sleep(delay).await;
        let _ = outlet.send_to(&datagram, to).await;
    });
}
