//! Takes frames from the network in bursts.

use crate::pipeline::consensus::SHORT_TURN_MESSAGES;
use pbft_network::Inbound;
use tokio::sync::mpsc;

/// Maximum number of frames verified together.
pub const BURST: usize = 256;
/// A burst of client frames ends once it reaches this size, because votes wait while it is hashed (R19).
pub const BURST_BYTES: usize = 4 << 20;
/// The size limit of a small burst. It bounds the signatures in it too.
const SMALL_BURST_BYTES: usize = 4 << 10;

/// The events that are handled together.
pub struct Burst {
    pub from_replicas: Vec<Inbound>,
    pub from_clients: Vec<Inbound>,
}

impl Burst {
    pub fn is_small(&self) -> bool {
        let events = || self.from_replicas.iter().chain(&self.from_clients);
        events().count() <= SHORT_TURN_MESSAGES && events().map(Inbound::size).sum::<usize>() <= SMALL_BURST_BYTES
    }
}

/// Receives the next burst from replicas and from clients, or `None` once the network has shut down. Replicas come first, but
/// clients get a turn after each burst so that a flooding replica cannot starve them (R19).
pub(super) async fn next_burst<T>(
    replicas: &mut mpsc::Receiver<T>,
    clients: &mut mpsc::Receiver<T>,
    size: fn(&T) -> usize,
) -> Option<(Vec<T>, Vec<T>)> {
    let (mut from_replicas, mut from_clients) = (Vec::new(), Vec::new());
    let count = tokio::select! {
        biased;
        count = replicas.recv_many(&mut from_replicas, BURST) => count,
        count = clients.recv_many(&mut from_clients, 1) => count,
    };
    fill_client_burst(&mut from_clients, clients, size);
    (count > 0).then_some((from_replicas, from_clients))
}

/// Adds waiting frames to a burst of at most one frame, up to the limits of a burst.
pub fn fill_client_burst<T>(burst: &mut Vec<T>, clients: &mut mpsc::Receiver<T>, size: fn(&T) -> usize) {
    let mut bytes = burst.first().map_or(0, size);
    while burst.len() < BURST
        && bytes < BURST_BYTES
        && let Ok(frame) = clients.try_recv()
    {
        bytes = bytes.saturating_add(size(&frame));
        burst.push(frame);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn r19_replicas_have_priority_but_clients_are_not_starved() {
        let (to_replicas, mut replicas) = mpsc::channel(2 * BURST);
        let (to_clients, mut clients) = mpsc::channel(2 * BURST);
        (0..2 * BURST).for_each(|_| to_replicas.try_send(()).unwrap());
        (0..BURST + 1).for_each(|_| to_clients.try_send(()).unwrap());
        let mut counts =
            async || next_burst(&mut replicas, &mut clients, |()| 1).await.map(|(one, other)| (one.len(), other.len()));
        assert_eq!(counts().await, Some((BURST, BURST)), "clients are served although replicas have more queued");
        assert_eq!(counts().await, Some((BURST, 1)));
        to_clients.try_send(()).unwrap();
        assert_eq!(counts().await, Some((0, 1)));
        drop(to_replicas);
        assert_eq!(counts().await, None);
    }

    #[tokio::test]
    async fn r19_large_requests_end_a_burst_early() {
        let [(_to_replicas, mut replicas), (to_clients, mut clients)] = [mpsc::channel(BURST), mpsc::channel(BURST)];
        let bursts = [vec![BURST_BYTES + 1], vec![BURST_BYTES - 2, 1, 1], vec![1]];
        bursts.iter().flatten().for_each(|size| to_clients.try_send(*size).unwrap());
        for burst in bursts {
            assert_eq!(next_burst(&mut replicas, &mut clients, |size| *size).await, Some((vec![], burst)));
        }
    }
}
