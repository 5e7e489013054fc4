//! The client's configuration and the network settings derived from it.

use crate::ClientError;
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{Genesis, Parameters, ReplicaId};
use pbft_network::Settings;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The expected lifetime of a client's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    /// They serve one command, which seldom repays the search for the largest packet size.
    Short,
    Long,
}

/// The keys and addresses that a client needs to connect to a cluster.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The cluster's genesis.
    pub genesis: Arc<Genesis>,
    /// The key that signs requests. Its public key is the client's ID.
    pub signing_key: SecretKey,
    /// The key that authenticates connections. It must differ from the signing key.
    pub transport_key: SecretKey,
    /// The UDP addresses of the genesis's replicas as `host:port`, in ID order. Host names are resolved on every connection attempt.
    pub addresses: Vec<String>,
    /// The timeout of [`Client::request`](crate::Client::request).
    pub timeout: Duration,
}

impl ClientConfig {
    /// A configuration with a timeout of 10 s.
    pub fn new(
        genesis: Arc<Genesis>,
        signing_key: SecretKey,
        transport_key: SecretKey,
        addresses: impl IntoIterator<Item = impl ToString>,
    ) -> Self {
        let addresses = addresses.into_iter().map(|address| address.to_string()).collect();
        Self { genesis, signing_key, transport_key, addresses, timeout: Duration::from_secs(10) }
    }

    pub(crate) fn check(&self) -> Result<(), ClientError> {
        self.genesis.check()?;
        let (found, expected) = (self.addresses.len(), self.genesis.replica_count());
        if found == expected { Ok(()) } else { Err(ClientError::AddressCount { found, expected }) }
    }

    /// The replicas of the genesis, by their transport keys.
    pub(crate) fn replicas(&self) -> BTreeMap<PublicKey, ReplicaId> {
        self.genesis.transport_keys().map(|(replica, key)| (key, replica)).collect()
    }

    /// Network settings for a dial-only endpoint whose frame limit fits the largest reply.
    pub(crate) fn network(&self, members: &Genesis) -> Settings {
        let mut settings = Settings::new(self.transport_key.clone(), pbft_message::alpn());
        let largest = members.max_message_bytes().saturating_add(members.service.max_result_bytes);
        settings.replicas.max_frame = u32::try_from(largest).unwrap_or(u32::MAX);
        // The send queue must hold all in-flight requests, in case the link is slow.
        let Parameters { requests_in_flight, max_request_bytes, .. } = members.parameters;
        let in_flight = requests_in_flight.saturating_mul(max_request_bytes);
        settings.replicas.queue_bytes = settings.replicas.queue_bytes.max(in_flight);
        settings
    }
}
