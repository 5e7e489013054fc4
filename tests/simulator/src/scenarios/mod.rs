//! The phases that drive a cluster after the random faults have stopped, and check its response.
//!
//! In order: `wide_area`, `liveness` (with `store`), `evidence`, `idle`, `scripted` (with `absence`, `primaries` and `requests`) and `audit`.
//! `restore` works on copies of the disks, at any time. `exercise` comes last, and needs no cluster.

mod absence;
mod audit;
#[cfg(test)]
mod backup;
mod evidence;
mod exercise;
mod idle;
mod liveness;
#[cfg(test)]
mod overload;
mod primaries;
mod requests;
mod restore;
mod scripted;
mod store;
mod support;
mod timeouts;
mod wide_area;
