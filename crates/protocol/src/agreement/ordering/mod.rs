//! Ordering: when the primary proposes batches, and when replicas accept them, vote and execute (R3-R7, R31, R33).

mod accept;
mod bulk;
mod committed;
pub(super) mod dispatch;
pub(super) mod execution_lag;
pub(super) mod fast_path;
mod idle;
pub(super) mod memory;
pub(super) mod propose;
pub(super) mod read_barrier;
pub(super) mod state;
mod tally;
pub(super) mod times;
pub(super) mod unverified;
pub(super) mod verify;
pub(super) mod waiting;
pub(super) mod window;
