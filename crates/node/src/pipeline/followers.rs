//! Tells the connected clients of each change of epoch (R22), and of each view that the replica enters (R2).

use crate::pipeline::sender::MessageSender;
use crate::shared::core_status::CoreStatus;
use crate::shared::epoch_state::EpochState;
use pbft_message::{Epoch, Hello, ROTATION_WIRE, ReplicaMessage, View, codec};
use pbft_network::ConnectionId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The clients' connections.
pub struct Followers {
    /// For each connection, whether its wire version has the announcement of a view. An older client would close it.
    connections: Mutex<BTreeMap<ConnectionId, bool>>,
    epoch: Arc<EpochState>,
    view: watch::Receiver<View>,
    sender: MessageSender,
}

impl Followers {
    pub fn new(epoch: Arc<EpochState>, status: &CoreStatus, sender: MessageSender) -> Self {
        Self { connections: Mutex::default(), epoch, view: status.watch_entered_view(), sender }
    }

    /// Tells a connection of every epoch and view after 0, from the current ones on.
    pub fn add(&self, connection: ConnectionId, hello: &[u8]) {
        let takes_views = takes_views(hello);
        self.connections().insert(connection, takes_views);
        let epoch = self.epoch.roster().epoch();
        if epoch > Epoch(0) {
            self.sender.answer(connection, &ReplicaMessage::Epoch(epoch));
        }
        let view = *self.view.borrow();
        if takes_views && view > View(0) {
            self.sender.answer(connection, &ReplicaMessage::View(view));
        }
    }

    pub fn remove(&self, connection: ConnectionId) {
        self.connections().remove(&connection);
    }

    /// Whether the client of a connection speaks wire version 9 or later.
    pub fn has_rotation_wire(&self, connection: ConnectionId) -> bool {
        self.connections().get(&connection) == Some(&true)
    }

    /// Tells all connections of the current epoch.
    pub fn announce_epoch(&self) {
        let message = ReplicaMessage::Epoch(self.epoch.roster().epoch());
        for connection in self.connections().keys() {
            self.sender.answer(*connection, &message);
        }
    }

    /// Announces each view for ever. It is a task of its own, so that many clients do not delay the core's first votes in a view.
    pub async fn announce_views(self: Arc<Self>) {
        let mut view = self.view.clone();
        while view.changed().await.is_ok() {
            let message = ReplicaMessage::View(*view.borrow_and_update());
            for (connection, _) in self.connections().iter().filter(|(_, takes_views)| **takes_views) {
                self.sender.answer(*connection, &message);
            }
        }
    }

    fn connections(&self) -> MutexGuard<'_, BTreeMap<ConnectionId, bool>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn takes_views(hello: &[u8]) -> bool {
    codec::decode::<Hello>(hello).is_ok_and(|hello| hello.wire_max >= ROTATION_WIRE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::Digest;
    use pbft_message::Role;

    #[test]
    fn r02_only_clients_of_wire_version_9_are_told_of_views() {
        let hello = |wire_max| codec::encode(&Hello { wire_max, ..Hello::new(Digest::ZERO, Role::Client) });
        assert_eq!([8, 9, 10].map(|version| takes_views(&hello(version))), [false, true, true]);
    }
}
