//! The reads and receipts that a client waits for.

use pbft_message::{Attestation, Epoch, Request, Signed};
use pbft_protocol::session::{Accepted, ReadTally};
use pbft_services::kv::KeyRange;
use std::time::Duration;

/// A read in flight. Each client has at most one.
pub struct OpenRead {
    pub(super) nonce: u64,
    pub(super) epoch: Epoch,
    pub(super) keys: KeyRange,
    pub(super) tally: ReadTally,
    /// The revision of all batches that were committed when the read was sent.
    pub(super) floor: u64,
    pub(super) deadline: Duration,
}

/// A receipt that a client waits for.
pub struct AwaitedReceipt {
    pub(super) request: Signed<Request>,
    pub(super) accepted: Option<Accepted>,
    /// The distinct answers since the client entered its epoch.
    pub(super) attestations: Vec<Signed<Attestation>>,
}
