//! The knowledge of the sealed ranges that a store shares with its clones.

use super::ranges::KnownRanges;
use std::sync::{Arc, OnceLock};

/// The state that a store shares with its clones. It is created at its first use, because a store's constructor is `const`.
pub(crate) struct Sealing(OnceLock<Arc<KnownRanges>>);

impl Sealing {
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    pub(super) fn shared(&self) -> &Arc<KnownRanges> {
        self.0.get_or_init(Arc::default)
    }
}

impl Clone for Sealing {
    fn clone(&self) -> Self {
        Self(self.shared().clone().into())
    }
}
