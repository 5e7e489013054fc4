//! The first violation of a run.

use super::invariant::{Invariant, Violation};
use std::cell::OnceCell;
use std::rc::Rc;

/// Keeps the first violation that any check reports. All clones share it.
#[derive(Clone, Debug, Default)]
pub struct Verdict(Rc<OnceCell<Violation>>);

impl Verdict {
    pub fn violation(&self) -> Option<&Violation> {
        self.0.get()
    }

    /// Records a violation, unless there already is one.
    pub fn fail(&self, invariant: Invariant, detail: impl FnOnce() -> String) {
        self.0.get_or_init(|| Violation { invariant, detail: detail() });
    }

    pub fn expect(&self, holds: bool, invariant: Invariant, detail: impl FnOnce() -> String) {
        if !holds {
            self.fail(invariant, detail);
        }
    }
}
