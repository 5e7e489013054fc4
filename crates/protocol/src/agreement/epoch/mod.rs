//! Epochs: ordering up to the end of one, and switching to the next (R22).

mod ending;
pub(super) mod state;
mod switch;
