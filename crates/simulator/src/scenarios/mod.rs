//! The phases that drive a cluster after the random faults have stopped, and check its response.
//!
//! In order: `wide_area`, `liveness`, `evidence`, `idle`, `scripted` (with `absence`, `primaries` and `requests`) and `audit`.

mod absence;
mod audit;
#[cfg(test)]
mod backup;
mod evidence;
mod idle;
mod liveness;
mod primaries;
mod requests;
mod scripted;
mod support;
mod wide_area;
