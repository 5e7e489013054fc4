//! The public files of the key ceremony: each organisation's card, and the cluster file that combines the cards.

mod card;
mod cluster_file;
mod document;
pub mod home;
mod names;
pub mod profile;
pub mod service_options;

pub use card::{Card, CardError, MAX_NAME_BYTES, NameError, PublicKeys, Role, parse_name};
pub use cluster_file::{Addresses, ClusterFile, ClusterFileError};
pub use document::{FormatError, InvalidFile};
pub use names::{Names, with_name};
