//! Liveness: deciding when to change views (R10, R18).
//!
//! `pacemaker` makes every decision. `timeout` derives its unit of time from the `local_delays`.

pub(super) mod local_delays;
pub(super) mod pacemaker;
mod timeout;
