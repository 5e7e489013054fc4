//! Keeps a timestamp in the replicas' window while it is not in flight: before its request is sent (R8), or until they have signed
//! its receipt (R27).

use super::{Session, SubmitError};
use pbft_message::Timestamp;

impl Session {
    /// Takes the next timestamp for a request that the caller signs later, and pins it so that it cannot become too old meanwhile.
    pub fn reserve_timestamp(&mut self, wall_micros: u64) -> Result<Timestamp, SubmitError> {
        self.check_capacity()?;
        let timestamp = self.next_timestamp(wall_micros).ok_or(SubmitError::NoTimestampLeft)?;
        self.last_timestamp = timestamp;
        self.used_timestamps.insert(timestamp);
        self.pinned.push(timestamp);
        Ok(timestamp)
    }

    /// Whether a timestamp is pinned. Its request then has a place in the window, and can be resubmitted even if that is full.
    pub fn is_pinned(&self, timestamp: Timestamp) -> bool {
        self.pinned.contains(&timestamp)
    }

    /// Keeps this client's later requests from evicting the result of a request in flight, which replicas need in order to sign
    /// its receipt. Until [`unpin_result`](Self::unpin_result), the request counts against `requests_in_flight`.
    pub fn pin_result(&mut self, timestamp: Timestamp) {
        self.pinned.push(timestamp);
    }

    /// Undoes one call of [`pin_result`](Self::pin_result) or [`reserve_timestamp`](Self::reserve_timestamp).
    pub fn unpin_result(&mut self, timestamp: Timestamp) {
        if let Some(index) = self.pinned.iter().position(|pinned| *pinned == timestamp) {
            self.pinned.swap_remove(index);
            self.advance_window();
        }
    }
}
