//! Keeps the connections to the other replicas in step with the epoch.

use crate::error::RunError;
use crate::pipeline::access_list::AccessList;
use crate::pipeline::followers::Followers;
use crate::setup::home::Home;
use crate::setup::routes::unused_routes;
use crate::setup::transport::settings;
use crate::shared::roster::Roster;
use pbft_crypto::PublicKey;
use pbft_message::Address;
use pbft_network::{Class, Dial, Endpoint, Settings, Turn};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// A removed replica stays connected for this long, so that it receives the confirmation of the hand-off.
const LEAVER_GRACE: Duration = Duration::from_secs(2);

/// The settings with which the replica opens its ports. If the operators announced one address for replicas and clients, no client
/// would ever dial a separate port, so the replica serves both on `listen`.
pub fn listening_settings(home: &Home, roster: &Roster) -> Settings {
    let mut settings = settings(home, roster.chain.head());
    if let Some(Address::Announced { replicas, clients }) = roster.chain.head().addresses().get(roster.own.0 as usize)
        && replicas == clients
        && settings.listen_clients.take().is_some()
    {
        tracing::warn!(
            event = "doubtful_setting",
            "listen_clients is ignored, because the change that admitted this replica had no --client-address: clients use listen"
        );
    }
    settings
}

/// The dials to the other replicas.
pub struct Peers {
    home: Arc<Home>,
    endpoint: Endpoint,
    roster: Arc<Roster>,
    dials: BTreeMap<PublicKey, Dial>,
}

impl Peers {
    /// Starts connecting to the replicas of an epoch.
    pub fn connect(home: Arc<Home>, endpoint: Endpoint, roster: Arc<Roster>) -> Result<Self, RunError> {
        let mut peers = Self { home, endpoint, roster, dials: BTreeMap::new() };
        peers.dial_new()?;
        Ok(peers)
    }

    /// Follows the changes of epoch for ever.
    pub async fn follow(mut self, mut rosters: watch::Receiver<Arc<Roster>>, access: Arc<AccessList>, followers: Arc<Followers>) {
        loop {
            let epoch = self.roster.epoch();
            let Ok(next) = rosters.wait_for(|roster| roster.epoch() > epoch).await.map(|roster| roster.clone()) else { return };
            let old = std::mem::replace(&mut self.roster, next);
            access.update_directory();
            followers.announce_epoch();
            self.apply_limits(&old);
            if let Err(error) = self.dial_new() {
                tracing::error!(event = "dial_failed", %error, "cannot dial a new replica");
            }
            for key in old.others.values() {
                if self.roster.peer_with(key).is_none() {
                    self.disconnect(*key);
                }
            }
        }
    }

    /// Dials the replicas that are new. Of two, the one with the lower id dials first. No change reverses the order of two keys,
    /// so replicas in different epochs agree on it.
    fn dial_new(&mut self) -> Result<(), RunError> {
        let (chain, configured) = (&self.roster.chain, &self.home.config.replicas);
        for (replica, key) in &self.roster.others {
            if self.dials.contains_key(key) {
                continue;
            }
            let Some(listed) = chain.head().addresses().get(replica.0 as usize) else { continue };
            let Some(address) = listed.for_replicas(configured) else { continue };
            let turn = if self.roster.own < *replica { Turn::First } else { Turn::Second };
            self.dials.insert(*key, self.endpoint.dial_route(*key, self.home.config.routes.to(address), turn)?);
        }
        for warning in unused_routes(&self.home.config.routes, configured, chain) {
            tracing::warn!(event = "doubtful_setting", "{warning}");
        }
        Ok(())
    }

    fn disconnect(&mut self, key: PublicKey) {
        let (dial, endpoint) = (self.dials.remove(&key), self.endpoint.clone());
        tokio::spawn(async move {
            sleep(LEAVER_GRACE).await;
            endpoint.close_all(&key, "this replica is no longer a member");
            drop(dial);
        });
    }

    /// A connection keeps the frame limits that it started with, so larger ones need new connections.
    fn apply_limits(&self, old: &Roster) {
        let (before, now) = (settings(&self.home, old.chain.head()), settings(&self.home, self.roster.chain.head()));
        self.endpoint.set_limits(&now);
        for (class, before, now) in [(Class::Replica, before.replicas, now.replicas), (Class::Client, before.clients, now.clients)]
        {
            if now.max_frame > before.max_frame {
                self.endpoint.connected(class).iter().for_each(|key| self.endpoint.close_all(key, "the size limits have changed"));
            }
        }
    }
}
