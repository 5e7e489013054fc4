//! Lies, one strategy a file. Each is a pure function of what is about to leave and what has come; an honest replica
//! runs behind it and does not know. No production program contains this crate.
//!
//! Whatever a strategy signs is signed with its replica's own key and is well formed, unless the lie is about form: so
//! that it reaches the core. Chance comes from a seed and time from the seam, so that the same run tells the same lies.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

mod intermittent;
mod lie;
mod primary;
mod strategy;
mod support;
mod sync;
mod traffic;
mod view_change;
mod votes;

pub use intermittent::intermittent;
pub use lie::Lie;
pub use strategy::{Strategy, UnknownStrategy};
pub use support::Context;
