//! Finds out which signing keys are those of authorised clients. Any client or operator can ask this (R26).

use futures_util::future::join_all;
use pbft_client::Client;
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, ClientQuestion, ClientStatus};
use std::time::Duration;
use tokio::time::timeout;

/// The number of questions that share a round trip. A replica keeps 512 for each asker.
const QUESTIONS_AT_ONCE: usize = 128;

/// The authorised clients among `keys`, or `None` if too few replicas answer. Each answer may take `time`.
pub async fn authorised_among(client: &Client, keys: &[PublicKey], time: Duration) -> Option<Vec<ClientId>> {
    let after = client.chain().start();
    let ask = |key: ClientId| async move { timeout(time, client.client_status(ClientQuestion { client: key, after })).await.ok()? };
    select_authorised(keys, ask).await
}

/// `ask` gives a key's status, or `None` if too few replicas answer.
async fn select_authorised<Answer>(keys: &[PublicKey], ask: impl Fn(ClientId) -> Answer) -> Option<Vec<ClientId>>
where
    Answer: Future<Output = Option<Option<ClientStatus>>>,
{
    let mut authorised = Vec::new();
    for group in keys.chunks(QUESTIONS_AT_ONCE) {
        let questions: Vec<Answer> = group.iter().map(|key| ask(ClientId(*key))).collect();
        let answers = join_all(questions).await;
        for (key, answer) in group.iter().zip(answers) {
            // A replica has an entry too, for its clock reports. That entry names its signing key as its transport key (R25).
            if matches!(answer?, Some(ClientStatus::Client { transport_key, .. }) if transport_key != *key) {
                authorised.push(ClientId(*key));
            }
        }
    }
    Some(authorised)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::ClientRole;
    use std::cell::Cell;
    use tokio::task::yield_now;

    #[tokio::test]
    async fn questions_share_round_trips_up_to_the_limit() {
        let keys = Vec::from_iter((0..=200).map(|seed| SecretKey::from_seed(&[seed; 32]).public()));
        let status = ClientStatus::Client { transport_key: keys[0], role: ClientRole::Write };
        let (in_flight, round_trips) = (&Cell::new(0), &Cell::new(0));
        let ask = |_: ClientId| async move {
            if in_flight.get() == 0 {
                round_trips.set(round_trips.get() + 1);
            }
            in_flight.set(in_flight.get() + 1);
            yield_now().await;
            in_flight.set(in_flight.get() - 1);
            Some(Some(status))
        };
        // The first key is its own transport key, as a replica's is.
        let expected = Vec::from_iter(keys[1..].iter().copied().map(ClientId));
        assert_eq!(select_authorised(&keys, ask).await, Some(expected));
        assert_eq!(round_trips.get(), 2);
    }
}
