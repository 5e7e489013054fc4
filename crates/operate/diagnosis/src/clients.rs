//! Finds out which signing keys are those of authorised clients. Any client or operator can ask this (R26).

use pbft_client::Client;
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, ClientQuestion, ClientStatus};
use std::time::Duration;
use tokio::time::timeout;

/// The authorised clients among `keys`, or `None` if too few replicas answer. Each answer may take `time`.
pub async fn authorised_among(client: &Client, keys: &[PublicKey], time: Duration) -> Option<Vec<ClientId>> {
    let after = client.chain().start();
    let mut authorised = Vec::new();
    for key in keys {
        let question = ClientQuestion { client: ClientId(*key), after };
        let status = timeout(time, client.client_status(question)).await.ok()??;
        // A replica has an entry too, for its clock reports. That entry names its signing key as its transport key (R25).
        if matches!(status, Some(ClientStatus::Client { transport_key, .. }) if transport_key != *key) {
            authorised.push(ClientId(*key));
        }
    }
    Some(authorised)
}
