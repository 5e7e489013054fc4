//! View change: replacing a primary that a weak quorum suspects (R10-R13).

mod collect;
mod decline;
pub(super) mod hold;
pub(super) mod leave_view;
mod new_view;
pub(super) mod state;
pub(super) mod stranded;
mod timeouts;
