//! Byzantine behaviours for tests, one [`Strategy`] per file. The production daemon does not link this crate.
//!
//! A strategy is an [`Outbound`](pbft_protocol::Outbound) hook between an unmodified replica and the network. It sees incoming
//! messages and can drop, alter or add outgoing ones. Each strategy's module has an `outbound` function that builds the hook.
//!
//! A strategy signs with its replica's own key. Its messages are well formed, so that they reach the consensus core, unless
//! malformed input is its purpose. Randomness comes from a seed and time from the hook's argument, so runs are reproducible.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

mod intermittent;
mod lie;
mod primary;
mod self_harm;
mod splicer;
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
