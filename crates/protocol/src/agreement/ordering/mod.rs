//! Ordering: the normal case, in which the primary proposes batches and the replicas commit them in sequence (R3-R7).

mod committed;
mod execution_lag;
mod idle;
pub(super) mod log;
mod normal_case;
mod propose;
pub(super) mod read_barrier;
pub(super) mod state;
