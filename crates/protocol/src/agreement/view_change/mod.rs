//! View change: detecting a faulty primary and replacing it (R10-R13, R18).

mod collect;
pub(super) mod leave_view;
pub(super) mod monitor;
mod new_view;
pub(super) mod slow_primary;
pub(super) mod state;
pub(super) mod stranded;
mod timeouts;
