//! Large bodies: sending each once, pulling it from one peer at a time, and allowing for its transmission time (R24).

pub(super) mod deadlines;
pub(super) mod downloads;
pub(super) mod flights;
pub(super) mod receive;
pub(super) mod send;
mod serve;
