//! The public files of the key ceremony: each organisation's card, and the cluster file that combines the cards.

mod card;
mod cluster_file;
mod names;

pub use card::{Card, MAX_NAME_BYTES, PublicKeys, Role, parse_name};
pub use cluster_file::{Addresses, ClusterFile};
pub use names::{Names, with_name};
