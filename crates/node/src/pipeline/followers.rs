//! Tells the connected clients of each change of epoch (R22).

use crate::pipeline::sender::MessageSender;
use crate::shared::epoch_state::EpochState;
use pbft_message::{Epoch, ReplicaMessage};
use pbft_network::ConnectionId;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The clients' connections.
pub struct Followers {
    connections: Mutex<BTreeSet<ConnectionId>>,
    epoch: Arc<EpochState>,
    sender: MessageSender,
}

impl Followers {
    pub fn new(epoch: Arc<EpochState>, sender: MessageSender) -> Self {
        Self { connections: Mutex::default(), epoch, sender }
    }

    /// Tells a connection of every epoch after 0, from the current one on.
    pub fn add(&self, connection: ConnectionId) {
        self.connections().insert(connection);
        let epoch = self.epoch.roster().epoch();
        if epoch > Epoch(0) {
            self.sender.answer(connection, &ReplicaMessage::Epoch(epoch));
        }
    }

    pub fn remove(&self, connection: ConnectionId) {
        self.connections().remove(&connection);
    }

    /// Tells all connections of the current epoch.
    pub fn announce_epoch(&self) {
        let message = ReplicaMessage::Epoch(self.epoch.roster().epoch());
        for connection in self.connections().iter() {
            self.sender.answer(*connection, &message);
        }
    }

    fn connections(&self) -> MutexGuard<'_, BTreeSet<ConnectionId>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
