//! Follows the chain of hand-offs: fetches them when a replica announces a later epoch, and reconnects (R22).

use super::{Driver, OWN_QUERY};
use pbft_crypto::PublicKey;
use pbft_message::{Chain, ClientMessage, Epoch, HandOff};

impl Driver {
    /// Records a replica's claim to be in `epoch`. Only hand-offs prove it.
    pub(super) fn on_epoch(&mut self, peer: PublicKey, epoch: Epoch) {
        let Some(connection) = self.connections.get_mut(&peer) else { return };
        if std::mem::replace(&mut connection.epoch, epoch) < epoch {
            self.fetch_hand_offs();
        }
    }

    /// Asks the replicas that claim a later epoch.
    pub(super) fn fetch_hand_offs(&self) {
        let known = self.session.chain().epoch();
        for (peer, _) in self.connections.iter().filter(|(_, connection)| connection.epoch > known) {
            self.send_to_key(peer, &ClientMessage::HandOffs { query: OWN_QUERY, known });
        }
    }

    pub(super) fn on_hand_offs(&mut self, hand_offs: &[HandOff]) {
        let known = self.session.chain();
        if hand_offs.first().is_some_and(|first| first.epoch() == known.epoch())
            && let Ok(chain) = known.extend(hand_offs)
        {
            self.enter_epoch(chain);
        }
    }

    fn enter_epoch(&mut self, chain: Chain) {
        tracing::debug!(epoch = chain.epoch().0, "following a change of membership");
        self.session.enter_epoch(self.now(), chain.clone());
        if let Err(error) = self.members.update(&chain, &self.endpoint) {
            tracing::warn!(%error, "cannot dial a new replica");
        }
        self.connections.retain(|peer, _| self.members.id_of(peer).is_some());
        let disconnected = chain.head().amended().transport_keys().filter(|(_, key)| !self.connections.contains_key(key));
        disconnected.for_each(|(replica, _)| self.session.handle_disconnected(replica));
        self.members.save(&chain);
        self.chain.send_replace(chain);
        self.publish_reach();
        // The answers so far carry the ids of the old epoch. The callers ask again.
        self.queries.clear();
        self.reads.abandon();
        self.fetch_hand_offs();
    }
}
