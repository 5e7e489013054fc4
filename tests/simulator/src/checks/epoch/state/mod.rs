//! The checker's state for each topic. The checks themselves are in the parent module's file of the same name.

pub(super) mod accusations;
pub(super) mod proposals;
pub(super) mod rate_limits;
pub(super) mod recovery;
pub(super) mod suspicions;
pub(super) mod view_changes;
