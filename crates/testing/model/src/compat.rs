//! Deprecated aliases for renamed public items.

#[deprecated(note = "renamed to `Event`")]
pub use crate::node::Event as Happening;
