//! The command-line forms of this crate's values, which `pbft` shares with the test networks. Its API may change in any release.

mod changes;
mod names;
mod observer;
mod profile;
mod role;
mod service;

pub use changes::{submit_change, submit_failure};
pub use names::{find_names, home_names};
pub use observer::{ObserverOptions, load_replica, observer_failure, rotation_note, seen_by_note};
pub use profile::profile_parser;
pub use role::role_parser;
pub use service::{ServiceArguments, parse_quota, protocol_help, quota_help, quota_range};
