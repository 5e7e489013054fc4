//! The properties that store runs check, and the invariants under which their violations are reported.

use crate::checks::Invariant;

/// A promise of the store. docs/testing.md states each one.
#[derive(Clone, Copy, Debug)]
pub enum Property {
    Results,
    History,
    Watch,
    LeaseSafety,
    LeaseLiveness,
    Lock,
}

/// A broken property, and what was observed.
pub struct Breach(pub Property, pub String);

impl Property {
    /// Fails with `detail` unless the property `holds`.
    pub fn expect(self, holds: bool, detail: impl FnOnce() -> String) -> Result<(), Breach> {
        if holds { Ok(()) } else { Err(Breach(self, detail())) }
    }

    /// The closest invariant, and the property's own name.
    pub const fn labels(self) -> (Invariant, &'static str) {
        match self {
            Self::Results => (Invariant::AnswersAreRight, "results"),
            Self::History => (Invariant::Linearizable, "history"),
            Self::Watch => (Invariant::Linearizable, "watch"),
            Self::LeaseSafety => (Invariant::AnswersAreRight, "lease-safety"),
            Self::LeaseLiveness => (Invariant::RequestsAreAnswered, "lease-liveness"),
            Self::Lock => (Invariant::Linearizable, "lock"),
        }
    }
}
