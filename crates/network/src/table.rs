//! The table of open connections, which also enforces the connection limits.

use crate::budget::Budget;
use crate::contest::Contest;
use crate::directory::Class;
use crate::fault::Fault;
use crate::inbound::ConnectionId;
use crate::lane::Lane;
use crate::queue::LaneQueue;
use crate::settings::{ClassSettings, Settings};
use crate::transfer::Transfers;
use crate::usage::{Counted, Totals, Traffic, Usage};
use pbft_crypto::PublicKey;
use pbft_invariant::deduct;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;
use tokio::sync::SetOnce;
use tokio::time::Instant;

/// Maximum connections per replica key: the one that is up, plus some that await their hello.
const MAX_CONNECTIONS_PER_REPLICA: usize = 4;

/// The handle to one connection: its identity, send queues and close signals.
#[derive(Debug)]
pub(crate) struct Link {
    pub id: ConnectionId,
    pub peer: PublicKey,
    pub class: Class,
    queues: [LaneQueue; 3],
    pub transfers: Transfers,
    pub connection: quinn::Connection,
    counted: Counted,
    pub contest: Contest,
    /// Whether a connection in the other direction has been refused in favour of this one.
    pub was_crossed: AtomicBool,
    pub opened: Instant,
    /// Set to close the connection.
    pub closing: SetOnce<Fault>,
    /// Set when the connection is gone and its `Down` delivered.
    pub finished: SetOnce<()>,
}

impl Link {
    pub fn new(
        id: ConnectionId,
        connection: quinn::Connection,
        (peer, class): (PublicKey, Class),
        limits: &ClassSettings,
        budget: &Budget,
    ) -> Self {
        let queues = Lane::ALL.map(|_| LaneQueue::new(limits, budget.clone()));
        let (closing, finished) = (SetOnce::new(), SetOnce::new());
        let (transfers, contest) = (Transfers::new(limits), Contest::default());
        let was_crossed = AtomicBool::new(false);
        Self {
            id,
            peer,
            class,
            queues,
            transfers,
            connection,
            counted: Counted::default(),
            contest,
            was_crossed,
            opened: Instant::now(),
            closing,
            finished,
        }
    }

    pub const fn queue(&self, lane: Lane) -> &LaneQueue {
        let [votes, bodies, bulk] = &self.queues;
        match lane {
            Lane::Votes => votes,
            Lane::Bodies => bodies,
            Lane::Bulk => bulk,
        }
    }

    /// The bytes queued on a lane. Transfers count as bodies.
    fn queued_bytes(&self, lane: Lane) -> usize {
        self.queue(lane).bytes().saturating_add(if lane == Lane::Bodies { self.transfers.bytes() } else { 0 })
    }

    /// Closes the connection, unless it is already being closed for another reason.
    pub fn close(&self, fault: Fault) {
        let _ = self.closing.set(fault);
    }
}

/// The connections of an endpoint.
#[derive(Debug, Default)]
pub(crate) struct Table {
    state: RwLock<State>,
    totals: Totals,
    last_id: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    by_id: BTreeMap<ConnectionId, Arc<Link>>,
    by_peer: BTreeMap<PublicKey, Vec<Arc<Link>>>,
    /// Per key, the number of connections past the TLS handshake, up or not, and the budget that they share.
    admitted: BTreeMap<PublicKey, (usize, Budget)>,
    /// Number of admitted client connections.
    clients: usize,
}

impl Table {
    pub fn next_id(&self) -> ConnectionId {
        ConnectionId(self.last_id.fetch_add(1, Ordering::Relaxed))
    }

    /// Takes a slot for a connection, or returns `None` if a limit is reached. `budget` is used if the peer has none yet.
    pub fn admit(self: &Arc<Self>, peer: PublicKey, class: Class, settings: &Settings, budget: Budget) -> Option<ConnectionSlot> {
        let mut state = self.write();
        let max = match class {
            Class::Replica => MAX_CONNECTIONS_PER_REPLICA,
            // Keep half of the slots from a few greedy clients. Allow two per key, so that a client can reconnect before its old
            // connection times out.
            Class::Client if state.clients >= settings.max_client_connections / 2 => settings.max_connections_per_client.min(2),
            Class::Client => settings.max_connections_per_client,
        };
        let (of_peer, budget) = state.admitted.get(&peer).cloned().unwrap_or((0, budget));
        let is_client = class == Class::Client;
        if of_peer >= max || (is_client && state.clients >= settings.max_client_connections) {
            return None;
        }
        state.admitted.insert(peer, (of_peer.saturating_add(1), budget.clone()));
        state.clients = state.clients.saturating_add(usize::from(is_client));
        Some(ConnectionSlot { table: self.clone(), peer, class, budget })
    }

    /// Inserts a connection whose hello was accepted, and returns the connections that it replaces.
    pub fn insert(&self, link: &Arc<Link>) -> Vec<Arc<Link>> {
        let mut state = self.write();
        let replaced = match link.class {
            Class::Replica => state.by_peer.remove(&link.peer).unwrap_or_default(),
            Class::Client => Vec::new(),
        };
        for older in &replaced {
            state.by_id.remove(&older.id);
        }
        self.totals.came_up(link.peer, link.class);
        state.by_id.insert(link.id, link.clone());
        state.by_peer.entry(link.peer).or_default().push(link.clone());
        replaced
    }

    /// Removes an ended connection, if it is in the table.
    pub fn remove(&self, link: &Link) {
        self.count(link);
        let mut state = self.write();
        state.by_id.remove(&link.id);
        if let Some(links) = state.by_peer.get_mut(&link.peer) {
            links.retain(|other| other.id != link.id);
            if links.is_empty() {
                state.by_peer.remove(&link.peer);
            }
        }
    }

    pub fn get(&self, id: ConnectionId) -> Option<Arc<Link>> {
        self.read().by_id.get(&id).cloned()
    }

    /// The connections of a peer that are up.
    pub fn of_peer(&self, peer: &PublicKey) -> Vec<Arc<Link>> {
        self.read().by_peer.get(peer).cloned().unwrap_or_default()
    }

    /// The connected peers of a class, sorted by key.
    pub fn peers(&self, class: Class) -> Vec<PublicKey> {
        let state = self.read();
        let of_class = |links: &&Vec<Arc<Link>>| links.iter().any(|link| link.class == class);
        state.by_peer.iter().filter(|(_, links)| of_class(links)).map(|(peer, _)| *peer).collect()
    }

    /// Connection statistics for one replica, or for all clients together if `peer` is `None`.
    pub fn usage(&self, peer: Option<PublicKey>) -> Usage {
        let links: Vec<Arc<Link>> = match peer {
            Some(peer) => self.of_peer(&peer),
            None => self.read().by_id.values().filter(|link| link.class == Class::Client).cloned().collect(),
        };
        links.iter().for_each(|link| self.count(link));
        let queued = |lane| links.iter().fold(0, |sum: usize, link| sum.saturating_add(link.queued_bytes(lane)));
        Usage {
            traffic: self.totals.of(peer),
            up: links.len(),
            round_trip: links.last().map(|link| link.connection.rtt()),
            queued_bytes: Lane::ALL.map(|lane| (lane, queued(lane))).to_vec(),
        }
    }

    /// The shortest round trip seen on the newest connection of a peer.
    pub fn min_round_trip(&self, peer: &PublicKey) -> Option<Duration> {
        self.of_peer(peer).last().map(|link| link.connection.min_rtt())
    }

    fn count(&self, link: &Link) {
        self.totals.count(link.peer, link.class, &link.counted, || Traffic::of(&link.connection));
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connection's slot within the limits, released on drop.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    table: Arc<Table>,
    peer: PublicKey,
    class: Class,
    /// The budget shared by all connections of this peer.
    pub budget: Budget,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut state = self.table.write();
        if self.class == Class::Client {
            deduct(&mut state.clients, 1);
        }
        let Some((count, _)) = state.admitted.get_mut(&self.peer) else { return };
        deduct(count, 1);
        if *count == 0 {
            state.admitted.remove(&self.peer);
        }
    }
}
