//! Tells the connected clients of each change of epoch (R22), and of each view that the replica enters (R2).

use crate::pipeline::sender::MessageSender;
use crate::shared::core_status::CoreStatus;
use crate::shared::epoch_state::EpochState;
use pbft_message::{Epoch, ReplicaMessage, View};
use pbft_network::ConnectionId;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The clients' connections.
pub struct Followers {
    connections: Mutex<BTreeSet<ConnectionId>>,
    epoch: Arc<EpochState>,
    view: watch::Receiver<View>,
    sender: MessageSender,
}

impl Followers {
    pub fn new(epoch: Arc<EpochState>, status: &CoreStatus, sender: MessageSender) -> Self {
        Self { connections: Mutex::default(), epoch, view: status.watch_entered_view(), sender }
    }

    /// Tells a connection of every epoch and view after 0, from the current ones on.
    pub fn add(&self, connection: ConnectionId) {
        self.connections().insert(connection);
        let epoch = self.epoch.roster().epoch();
        if epoch > Epoch(0) {
            self.sender.answer(connection, &ReplicaMessage::Epoch(epoch));
        }
        let view = *self.view.borrow();
        if view > View(0) {
            self.sender.answer(connection, &ReplicaMessage::View(view));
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

    /// Announces each view for ever. It is a task of its own, so that many clients do not delay the core's first votes in a view.
    pub async fn announce_views(self: Arc<Self>) {
        let mut view = self.view.clone();
        while view.changed().await.is_ok() {
            let message = ReplicaMessage::View(*view.borrow_and_update());
            for connection in self.connections().iter() {
                self.sender.answer(*connection, &message);
            }
        }
    }

    fn connections(&self) -> MutexGuard<'_, BTreeSet<ConnectionId>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
