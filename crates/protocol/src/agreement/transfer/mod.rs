//! Large bodies: sending each once, and pulling it from one peer at a time (R24).

pub(super) mod downloads;
pub(super) mod receive;
pub(super) mod send;
mod serve;
