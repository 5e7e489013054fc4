//! The controls of a devnet, for its live view and for `pbft devnet lie`: requests, faults and changes of membership.

mod action;
mod dispatch;
mod faults;
mod liars;
mod logs;
mod members;
mod requests;
pub mod socket;
mod testbed;

pub use testbed::{MAX_REPLICAS, Spare, Testbed};
