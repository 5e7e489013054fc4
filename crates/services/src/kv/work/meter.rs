//! The meter that counts one command's work against its limit.

use super::prices::{MAX_WORK, Task, price};
use crate::kv::StoreError;
use crate::kv::formats::store_2;
use crate::kv::refusal::{Exceeded, Refusal};
use std::cell::Cell;

/// The work that a command has done, and its limit. Scans end early once it is exceeded, so check it after each.
#[derive(Debug)]
pub(in crate::kv) struct Work {
    pub(super) done: Cell<u64>,
    pub(super) limit: u64,
    pub(super) has_version_2_prices: bool,
}

impl Work {
    pub const fn new(limit: u64) -> Self {
        Self { done: Cell::new(0), limit, has_version_2_prices: false }
    }

    pub const fn with_version_2_prices(limit: u64) -> Self {
        Self { done: Cell::new(0), limit, has_version_2_prices: true }
    }

    /// Charges a task, and returns whether it may be done.
    #[inline]
    pub fn afford(&self, task: Task) -> bool {
        let units = if self.has_version_2_prices { store_2::prices::price(task) } else { Some(price(task)) };
        units.is_none_or(|units| {
            self.done.set(self.done.get().saturating_add(units));
            !self.is_exceeded()
        })
    }

    /// Like [`afford`](Self::afford), with the error of a command.
    pub fn pay(&self, task: Task) -> Result<(), StoreError> {
        if self.afford(task) { Ok(()) } else { Err(StoreError::Busy) }
    }

    /// Fails if the limit is exceeded.
    pub const fn check(&self) -> Result<(), StoreError> {
        if self.is_exceeded() { Err(StoreError::Busy) } else { Ok(()) }
    }

    /// Runs a check within the limit, and charges it only if it does not pass.
    pub fn charge_if_refused<E>(&self, check: impl FnOnce(&Self) -> Result<(), E>) -> Result<(), E> {
        let (before, verdict) = (self.done(), check(self));
        if verdict.is_ok() && !self.is_exceeded() {
            self.done.set(before);
        }
        verdict
    }

    pub const fn done(&self) -> u64 {
        self.done.get()
    }

    /// The work within the limit. A task beyond it was not done.
    pub fn paid(&self) -> u64 {
        self.done().min(self.limit)
    }

    pub const fn is_exceeded(&self) -> bool {
        self.done.get() > self.limit
    }

    /// The final refusal of a command that exceeds the limit, or `None` if earlier commands have lowered the limit.
    pub fn whole_limit(&self) -> Option<Exceeded> {
        let whole = if self.has_version_2_prices {
            Refusal::Version2Work.above(store_2::prices::MAX_WORK)
        } else {
            Refusal::Work.above(MAX_WORK)
        };
        (self.limit == whole.maximum).then_some(whole)
    }
}
