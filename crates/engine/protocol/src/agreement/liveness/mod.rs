//! Liveness: deciding when the primary is late (R18), and adapting the timeout to the cluster (R10).
//!
//! Waiting is debt, only committed work pays it, and nothing moves the ceiling. `watch` applies these rules to the state in `monitor`.

pub(super) mod backoff;
mod debt;
pub(super) mod local_delays;
pub(super) mod monitor;
mod payment;
pub(super) mod timeout;
pub(super) mod watch;
