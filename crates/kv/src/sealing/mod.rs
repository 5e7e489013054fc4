//! Sealed ranges: encrypts values before they leave, and decrypts them when they return (R38).
//!
//! The `record` holds the seals that a client has seen, `memory` saves it, and `history` finds those that it has missed. `opening`
//! keeps values that do not open from the caller.
//!
//! `ranges` learns from the policy which keys are sealed, and the `keyring` finds the `secret` for them. `values` finds the values in
//! a command or a result, `cipher` has the format, and `calls` joins these for a [`Store`](crate::Store). `reseal` rewrites a range,
//! once its `census` shows that the accounts have `room`.

mod calls;
mod census;
mod cipher;
mod error;
mod history;
mod keyring;
mod memory;
mod opening;
mod ranges;
mod record;
mod reseal;
mod room;
mod secret;
mod state;
mod values;

pub use census::Census;
pub use cipher::ValueKey;
pub use error::SealError;
pub use memory::copy_seals;
pub use ranges::SEALING_DELAY;
pub use reseal::Resealed;
pub use secret::Secret;
pub(crate) use state::Sealing;
pub(crate) use values::sorts_by_value;
pub use values::{has_sealed_value, sealed_values};
