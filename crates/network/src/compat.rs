//! Deprecated names, kept so that code written for earlier releases still compiles.

#[deprecated(note = "renamed to `Handshake`")]
pub use crate::inbound::Handshake as Greeter;
