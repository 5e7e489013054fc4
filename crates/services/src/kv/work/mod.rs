//! Meters the work of commands, so that no client can keep the executor from the others (R19).
//!
//! Each [`Task`] has a price, which is charged before the task is done. A command is refused once its [`Work`] exceeds its limit.
//! `prices` and `debts` set the prices and limits from store version 3 on, and `version_2` has the earlier ones. They decide
//! results, so a released version's must never change.

mod debts;
mod prices;
mod version_2;

pub(super) use debts::{ALLOWANCE, Debts, MAX_WORK};
pub(super) use prices::{Task, price};
pub(super) use version_2::BatchBudget;

use std::cell::Cell;

/// The work that a command has done, and its limit. Scans end early once it is exceeded, so check it after each.
#[derive(Debug)]
pub(super) struct Work {
    done: Cell<u64>,
    limit: u64,
    has_version_2_prices: bool,
}

impl Work {
    pub const fn new(limit: u64) -> Self {
        Self { done: Cell::new(0), limit, has_version_2_prices: false }
    }

    /// Charges a task, and returns whether it may be done.
    #[inline]
    pub fn afford(&self, task: Task) -> bool {
        let units = if self.has_version_2_prices { version_2::price(task) } else { Some(price(task)) };
        units.is_none_or(|units| {
            self.done.set(self.done.get().saturating_add(units));
            !self.is_exceeded()
        })
    }

    pub const fn is_exceeded(&self) -> bool {
        self.done.get() > self.limit
    }

    /// The description and value of the limit, unless earlier commands have lowered it. A refusal is then final.
    pub fn whole_limit(&self) -> Option<(&'static str, u64)> {
        if self.has_version_2_prices {
            return version_2::whole_limit(self);
        }
        (self.limit == MAX_WORK)
            .then_some(("the command reads or changes too much: split it, or narrow its ranges. Its work", MAX_WORK))
    }
}
