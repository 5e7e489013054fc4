//! When a replica leaves a view, and the work around entering the next (R10-R13).

mod collect;
mod decline;
mod enter_view;
pub(super) mod hold;
pub(super) mod leave_view;
mod new_view;
pub(super) mod stranded;
pub(super) mod suspicion;
mod timeouts;
