//! A timestamp that is set aside for a later request.

use pbft_message::Timestamp;
use tokio::sync::oneshot;

/// A timestamp that the client gives to no other request, and that cannot become too old while this value exists.
///
/// It holds a place among the cluster's `requests_in_flight`, as a request in flight does. Once that many timestamps have been used
/// from this one on, the client's other requests wait. Drop it when its call has ended.
#[derive(Debug)]
#[must_use = "the timestamp is protected only until this is dropped"]
pub struct Reservation {
    pub(crate) timestamp: Timestamp,
    /// Closing it tells the driver to release the place.
    pub(crate) _held: oneshot::Sender<()>,
}

impl Reservation {
    /// The timestamp, for [`Client::call_at`](crate::Client::call_at).
    pub const fn timestamp(&self) -> Timestamp {
        self.timestamp
    }
}
