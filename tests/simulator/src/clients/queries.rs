//! The reads and receipts that a client waits for.

use pbft_message::{Attestation, Epoch, Request, SequenceNumber, Signed};
use pbft_protocol::session::{Accepted, ReadTally};
use pbft_services::kv::KeyRange;
use std::time::Duration;

/// A client waits this long for a read, much longer than a real one, so that late answers count too.
pub const PATIENCE: Duration = Duration::from_millis(400);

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

/// A read of the ledger in flight.
pub struct OpenProgramRead {
    pub(super) nonce: u64,
    pub(super) operation: String,
    pub(super) tally: ReadTally,
    /// The last batch that was committed when the read was sent.
    pub(super) floor: SequenceNumber,
    pub(super) deadline: Duration,
}

/// A receipt that a client waits for.
pub struct AwaitedReceipt {
    pub(super) request: Signed<Request>,
    pub(super) accepted: Option<Accepted>,
    /// The distinct answers since the client entered its epoch.
    pub(super) attestations: Vec<Signed<Attestation>>,
}
