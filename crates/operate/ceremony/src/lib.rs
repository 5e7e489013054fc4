//! The public files of the key ceremony: each organisation's card, and the cluster file that combines the cards.

#![allow(missing_docs, reason = "an internal library")]

mod card;
mod cluster_file;
pub mod home;
mod names;
pub mod profile;
pub mod service_options;

pub use card::{Card, MAX_NAME_BYTES, PublicKeys, Role, parse_name};
pub use cluster_file::{Addresses, ClusterFile};
pub use names::{Names, with_name};
