//! Sealed ranges: encrypts values before they leave, and decrypts them when they return (R38).
//!
//! `ranges` learns from the policy which keys are sealed, and the `keyring` finds the `secret` for them. `values` finds the values in
//! a command or a result, `cipher` has the format, and `calls` joins these for a [`Store`](crate::Store). `reseal` rewrites a range,
//! once its `census` shows that the accounts have `room`.

mod calls;
mod census;
mod cipher;
mod error;
mod keyring;
mod ranges;
mod reseal;
mod room;
mod secret;
mod values;

pub use census::Census;
pub use cipher::ValueKey;
pub use error::SealError;
pub use ranges::SEALING_DELAY;
pub use reseal::Resealed;
pub use room::Shortfall;
pub use secret::Secret;
pub(crate) use values::sorts_by_value;
pub use values::{has_sealed_value, sealed_values};

use keyring::Keyring;
use ranges::KnownRanges;
use std::sync::{Arc, OnceLock};

/// The state that a store shares with its clones. It is created at its first use, because a store's constructor is `const`.
pub(crate) struct Sealing(OnceLock<Arc<Shared>>);

#[derive(Default)]
struct Shared {
    keyring: Keyring,
    ranges: KnownRanges,
}

impl Sealing {
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    fn shared(&self) -> &Arc<Shared> {
        self.0.get_or_init(Arc::default)
    }
}

impl Clone for Sealing {
    fn clone(&self) -> Self {
        Self(self.shared().clone().into())
    }
}
