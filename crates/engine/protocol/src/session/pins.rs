//! Keeps a request's result at the replicas until they have signed its receipt (R27).

use super::Session;
use pbft_message::Timestamp;

impl Session {
    /// Keeps this client's later requests from evicting the result of a request in flight, which replicas need in order to sign
    /// its receipt. Until [`unpin_result`](Self::unpin_result), the request counts against `requests_in_flight`.
    pub fn pin_result(&mut self, timestamp: Timestamp) {
        self.pinned.push(timestamp);
    }

    /// Undoes one call of [`pin_result`](Self::pin_result).
    pub fn unpin_result(&mut self, timestamp: Timestamp) {
        if let Some(index) = self.pinned.iter().position(|pinned| *pinned == timestamp) {
            self.pinned.swap_remove(index);
            self.advance_window();
        }
    }
}
