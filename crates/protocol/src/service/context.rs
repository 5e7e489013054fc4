//! The facts that a service gets with each operation.

use pbft_message::{ClientId, SequenceNumber};

/// The context of an operation, identical at every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    /// The client that sent the operation.
    pub client: ClientId,
    /// The agreed time, in microseconds since 1970. It increases from batch to batch (R3).
    pub time: u64,
    /// The sequence number of the batch.
    pub sequence: SequenceNumber,
    /// The maximum size of the result, in bytes.
    pub max_result_bytes: usize,
}
