//! The controls of a devnet's live view: requests, faults and changes of membership.

mod action;
mod dispatch;
mod faults;
mod logs;
mod members;
mod requests;
mod testbed;

pub use testbed::{MAX_REPLICAS, Spare, Testbed};
