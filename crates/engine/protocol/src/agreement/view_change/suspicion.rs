//! A replica's suspicion of the primary (R10).

use crate::agreement::reason::Reason;

/// A suspicion of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suspicion {
    /// A timer expired. Withdrawn when the awaited event occurs.
    Late(Reason),
    /// There is evidence, or the primary left the view. Never withdrawn.
    Proven(Reason),
}

impl Suspicion {
    pub fn reason(self) -> Reason {
        match self {
            Self::Late(reason) | Self::Proven(reason) => reason,
        }
    }
}
