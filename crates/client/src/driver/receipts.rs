//! Sends the first query for a request's attestations, and keeps its result cached until the receipt is signed (R27).

use super::{AnswerSender, Driver};
use pbft_message::{ClientId, ClientMessage, Request, Signed, Timestamp};
use tokio::sync::oneshot;

/// The query for attestations that is sent together with a request.
pub(crate) struct ReceiptOrder {
    pub query: u64,
    pub answers: AnswerSender,
    /// Receives the signed request.
    pub signed: oneshot::Sender<Signed<Request>>,
    /// Closes when the caller has the receipt or gives up.
    pub finished: oneshot::Receiver<()>,
}

impl Driver {
    pub(super) fn order_receipt(&mut self, order: ReceiptOrder, client: ClientId, timestamp: Timestamp) {
        let ReceiptOrder { query, answers, signed, finished } = order;
        let Some(request) = self.session.request(client, timestamp) else { return };
        let _ = signed.send(request.clone());
        self.on_query(query, ClientMessage::Attest { query, client, timestamp }, answers);
        self.session.pin_result(timestamp);
        self.pins.spawn(async move {
            let _ = finished.await;
            timestamp
        });
    }
}
