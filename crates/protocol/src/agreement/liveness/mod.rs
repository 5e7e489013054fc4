//! Liveness: deciding when to change views (R10, R18).
//!
//! `pacemaker` makes every decision. `timeout` derives its unit of time from the `local_delays`, and from the doublings
//! that the `outcomes` of past views call for.

pub(super) mod local_delays;
mod outcomes;
pub(super) mod pacemaker;
mod timeout;
