//! The capability of operations that only read (R21).

use pbft_message::{Blobs, ClientId};

/// Tells reads from writes, and answers reads without ordering.
pub trait Reads {
    /// Whether an operation leaves every possible state unchanged. Only these operations run for a read-only client, or in a call
    /// that is marked as a read.
    fn is_read(&self, operation: &[u8]) -> bool;

    /// Evaluates read-only operations against the current state, so that they need not be ordered (R21).
    ///
    /// Return the results of as many of the first operations as are read-only, cheap, and within `max_result_bytes` together.
    /// Clients order the rest, which by default is all. A result must depend only on the state, the client and the operation.
    fn read(&self, _client: ClientId, _operations: &Blobs, _max_result_bytes: usize) -> Readout {
        Readout::default()
    }
}

/// The answer of [`Reads::read`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readout {
    /// A counter that grows with every write, or 0 if the service has none. Keep it out of the results: replicas are rarely at
    /// the same write, and their results must be equal.
    pub revision: u64,
    /// The results of the first operations.
    pub results: Vec<Vec<u8>>,
}
