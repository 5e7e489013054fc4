//! Meters the work of commands, so that no client can keep the executor from the others (R19).
//!
//! Each [`Task`] has a price, which is charged before the task is done. A command is refused once its [`Work`] exceeds its limit.
//! `prices` and `debts` set the prices and limits from store version 3 on, `spare` eases the limits from version 6 on, and
//! `formats::store_2` has the earliest ones. They decide results, so a released version's must never change.

mod debts;
pub(super) mod meter;
pub(super) mod prices;
mod spare;

pub(super) use debts::{ALLOWANCE, Debtor, Debts};
pub(super) use meter::Work;
pub(super) use prices::{MAX_DELETION_WORK, MAX_WORK, Task, charged_key_bytes, price};
pub use spare::BATCH_PUTS;
pub(super) use spare::Spare;
