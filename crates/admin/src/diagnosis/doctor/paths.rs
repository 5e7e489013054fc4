//! Finds out why a client has no connection to a replica, and words the advice.

use pbft_client::{Client, MissingLink};
use pbft_message::{Address, ReplicaId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

/// The time for which a machine may take to answer that a port is closed.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The way from this client to a replica that is not connected.
#[derive(Clone, Debug)]
pub struct Path {
    pub link: MissingLink,
    /// Whether the replica's machine answers that nothing listens on the UDP port.
    pub is_port_closed: bool,
    /// Whether the address comes from a change, and not from `replicas`.
    pub is_announced: bool,
}

pub async fn probe(client: &Client) -> BTreeMap<ReplicaId, Path> {
    let mut probes = JoinSet::new();
    for (id, link) in client.missing_links() {
        let is_announced = matches!(client.chain().head().addresses().get(id.0 as usize), Some(Address::Announced { .. }));
        probes.spawn(async move {
            let is_port_closed = link.route.is_port_closed(PROBE_TIMEOUT).await;
            (id, Path { link, is_port_closed, is_announced })
        });
    }
    let paths = probes.join_all().await;
    // A slow connection may have come up meanwhile.
    let connected = client.connected();
    paths.into_iter().filter(|(id, _)| !connected.contains(id)).collect()
}

impl Path {
    /// The advice for a replica that runs but cannot be reached.
    pub fn advice(&self) -> String {
        let route = &self.link.route;
        let check = match &self.link.detail {
            Some(detail) => format!("Repair the way to {route}: {detail}"),
            None if route.is_udp() => format!(
                "Let this machine reach {route}. Where UDP must stay blocked, add [[routes]] with to = \"tcp://HOST:PORT\" to this \
                 client's config.toml"
            ),
            None => format!("Let this machine reach {route}, or correct [[routes]] in this client's config.toml"),
        };
        format!("{check}. {}", self.advice_for_move())
    }

    pub const fn advice_for_move(&self) -> &'static str {
        if self.is_announced {
            "If the replica has moved, give its new address in [[routes]]: a change announced it, so `replicas` has no effect on it"
        } else {
            "If the replica has moved, correct `replicas` or [[routes]] in this client's config.toml"
        }
    }
}
