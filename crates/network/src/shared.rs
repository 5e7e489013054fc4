//! The state that an endpoint shares with the tasks of its connections.

use crate::budget::{Budget, TotalBudget};
use crate::contest::Contest;
use crate::counters::Counters;
use crate::dial_problem::DialProblems;
use crate::directory::{Class, Directory};
use crate::inbound::{Channels, Handshake};
use crate::route::Route;
use crate::settings::{ClassSettings, Settings};
use crate::table::Table;
use crate::window::WindowPool;
use pbft_crypto::PublicKey;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The place of an endpoint in dialling a replica that also dials it. The two must choose different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// It dials at once. If both connections come up, this one stays.
    First,
    /// It dials if the other has not connected after a short time.
    Second,
}

/// The route to a replica, and which of the two sides dials first.
#[derive(Clone)]
pub(crate) struct Expected {
    pub route: Route,
    pub own_turn: Turn,
}

/// State shared by the tasks of an endpoint.
pub(crate) struct Shared {
    pub settings: Settings,
    /// The limits for new connections with replicas and with clients.
    pub(crate) limits: Mutex<[ClassSettings; 2]>,
    pub directory: Directory,
    pub handshake: Arc<dyn Handshake>,
    pub channels: Channels,
    pub table: Arc<Table>,
    pub client_budget: Arc<TotalBudget>,
    pub windows: Arc<WindowPool>,
    pub(crate) min_bandwidth: AtomicU32,
    pub counters: Counters,
    pub problems: DialProblems,
    /// The last time that a peer refused this process in favour of another with its key.
    pub own_contest: Contest,
    pub(crate) expected: Mutex<BTreeMap<PublicKey, Expected>>,
    pub quinn: quinn::Endpoint,
    /// The separate socket for clients, if there is one.
    pub for_clients: Option<quinn::Endpoint>,
    pub stop: CancellationToken,
    pub tasks: TaskTracker,
}

impl Shared {
    pub fn limits(&self, class: Class) -> ClassSettings {
        let [replicas, clients] = &*self.limits.lock().unwrap_or_else(PoisonError::into_inner);
        if class == Class::Replica { replicas.clone() } else { clients.clone() }
    }

    pub fn expected(&self, peer: &PublicKey) -> Option<Expected> {
        self.expected.lock().unwrap_or_else(PoisonError::into_inner).get(peer).cloned()
    }

    pub fn expect(&self, peer: PublicKey, expected: Expected) {
        self.expected.lock().unwrap_or_else(PoisonError::into_inner).insert(peer, expected);
    }

    /// Whether the sockets stay open for a moment after a stop, to repeat the reason to peers that are still sending. An endpoint
    /// that only dials often belongs to a short command, whose user would wait for that.
    pub const fn lingers(&self) -> bool {
        self.settings.listen.is_some()
    }

    pub fn min_bandwidth(&self) -> u32 {
        self.min_bandwidth.load(Ordering::Relaxed)
    }

    /// Creates the budget for a peer's first connection.
    pub fn budget(&self, class: Class) -> Budget {
        match class {
            Class::Replica => Budget::NONE,
            Class::Client => Budget::for_client(&self.client_budget, self.limits(class).max_frame as usize),
        }
    }
}
