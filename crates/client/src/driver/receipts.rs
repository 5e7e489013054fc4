//! Sends the first query for a request's attestations, and keeps its result cached while the receipt is signed (R27).

use super::Driver;
use super::commands::ReceiptOrder;
use pbft_message::{ClientId, ClientMessage, Timestamp};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The longest time that a result stays pinned after its request has ended. It covers two repeated queries, and keeps a receipt that
/// cannot be signed from delaying the client's other requests, such as lease renewals, for longer.
const MAX_PIN: Duration = Duration::from_secs(2);

impl Driver {
    /// Returns a guard, to be dropped when the request ends.
    pub(super) fn order_receipt(
        &mut self,
        order: ReceiptOrder,
        client: ClientId,
        timestamp: Timestamp,
    ) -> Option<oneshot::Sender<()>> {
        let ReceiptOrder { query, answers, signed, finished } = order;
        let _ = signed.send((self.session.request(client, timestamp)?.clone(), self.session.chain().clone()));
        self.on_query(query, ClientMessage::Attest { query, client, timestamp }, answers);
        self.session.pin_result(timestamp);
        let (guard, ended) = oneshot::channel();
        self.pins.spawn(async move {
            let _ = ended.await;
            let _ = timeout(MAX_PIN, finished).await;
            timestamp
        });
        Some(guard)
    }
}
