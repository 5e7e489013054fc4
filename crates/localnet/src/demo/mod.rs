//! The seven acts of `pbft demo`. They run against real replica processes, with QUIC and journals on disk.
//!
//! - `normal`: four honest replicas answer 1,000 signed requests.
//! - `dead_primary`: the primary is killed, the view changes, and the replica restarts and catches up.
//! - `lying_primary`: a primary equivocates, and is caught with evidence that anyone can verify.
//! - `refusals`: forged, unauthorised, replayed and outdated requests have no effect.
//! - `eviction`: the liar is replaced, another replica is killed, and service goes on.
//! - `agreement`: the state roots are equal, and all answers match a reference model.
//! - `accounts`: a client cannot delete another organisation's data, and a joint write needs its second signature.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

mod accounts;
mod acts;
mod agreement;
mod checks;
mod command;
mod context;
mod dead_primary;
mod eviction;
mod faults;
mod load;
mod lying_primary;
mod narrator;
mod normal;
mod progress;
mod refusals;
mod sealing;
mod workload;

pub use command::Demo;
