//! Large bodies: sending each once, pulling it from one peer at a time, and allowing for its transmission time (R24).

mod deadlines;
pub(super) mod downloads;
pub(super) mod flights;
mod receive;
mod send;

/// A request of this size or more is relayed as an offer. Up to (n - 1)² relays would cost far more than its proposal.
const OFFERED_REQUEST_BYTES: usize = 1 << 10;
