//! The transport's settings, which follow from the home and the epoch's parameters.

use crate::setup::home::Home;
use pbft_message::{Configuration, alpn};
use pbft_network::Settings;

/// Room for all the pages that a distant client fetches at once (R34).
const MIN_CLIENT_QUEUE_BYTES: usize = 40 << 20;

/// The settings for the epoch of `configuration`.
pub fn settings(home: &Home, configuration: &Configuration) -> Settings {
    let members = configuration.amended();
    let mut settings = Settings::new(home.transport_key.clone(), alpn());
    let frame = |bytes: usize| u32::try_from(bytes.saturating_add(64 << 10)).unwrap_or(u32::MAX);
    settings.listen = Some(home.config.listen);
    settings.listen_clients = home.config.listen_clients;
    settings.replicas.max_frame = frame(members.max_message_bytes());
    settings.replicas.queue_bytes = members.max_message_bytes().saturating_mul(4);
    // Accept frames beyond the request limit, so that the client gets `TooLarge` instead of a closed connection. The retry
    // of a request that an earlier epoch allowed must arrive too (R2).
    let ever_allowed = configuration.history().map(|epoch| epoch.amended().parameters.max_request_bytes).fold(0, usize::max);
    settings.clients.max_frame = frame(members.parameters.max_request_bytes.saturating_mul(2).max(ever_allowed));
    settings.clients.queue_bytes =
        members.service.max_result_bytes.saturating_mul(2).max(members.max_message_bytes()).max(MIN_CLIENT_QUEUE_BYTES);
    settings.max_client_connections = home.config.limits.client_connections;
    settings
}
