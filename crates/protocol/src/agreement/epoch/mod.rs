//! Epochs: ordering up to the end of one, and switching to the next (R22).
//!
//! Each epoch gets a new core, because the core's state depends on the replica ids.

mod ending;
pub(super) mod state;
mod switch;
