//! Large bodies: sending each once, and pulling it from one peer at a time (R24).
//!
//! The receiver asks for a body, because only it knows what it lacks and who is already sending it.

pub(super) mod downloads;
pub(super) mod receive;
pub(super) mod send;
mod serve;
