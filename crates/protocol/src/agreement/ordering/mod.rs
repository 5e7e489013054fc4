//! Ordering: the normal case, in which the primary proposes batches and the replicas commit them in sequence (R3-R7, R31, R33).

mod bulk;
mod committed;
pub(super) mod dispatch;
pub(super) mod execution_lag;
pub(super) mod fast_path;
mod idle;
pub(super) mod log;
pub(super) mod memory;
mod normal_case;
pub(super) mod propose;
pub(super) mod read_barrier;
pub(super) mod state;
mod tally;
pub(super) mod unverified;
pub(super) mod verify;
pub(super) mod vote;
pub(super) mod window;
