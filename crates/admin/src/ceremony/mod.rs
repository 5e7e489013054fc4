//! Founds a PBFT cluster among several organisations, and prepares the homes of those that join it later.
//!
//! The ceremony has four steps:
//! 1. [`organisation`]: each organisation creates its keys, and a public [`Card`].
//! 2. [`combine`]: anyone combines the cards into a [`ClusterFile`], which includes the genesis.
//! 3. [`summary`]: each organisation checks that file, and compares its words with the others.
//! 4. [`adoption`]: each organisation completes its homes from the file.
//!
//! Without cards, [`newcomer`] creates a single home, [`draft`] builds a genesis from public keys, and [`join`] derives a home's files
//! from those of a member. [`rotation`] prepares a member's next keys, and [`volume`] moves a replica to a container's volume.
//! [`home`] writes a whole home at once, for a caller that holds all keys.
//!
//! The steps share [`keys`], [`keyring`], [`settings`], [`profile`], [`service_options`] and [`Names`]. Nothing here prints, and every
//! error that ends a step has the codes of `pbft`, through [`pbft_os::CodedError`].

pub mod adoption;
mod caller_error;
mod card;
mod cluster_file;
mod codes;
pub mod combine;
mod document;
pub mod draft;
mod draft_text;
mod genesis_checks;
pub mod home;
mod inherited_routes;
pub mod join;
pub mod keyring;
pub mod keys;
mod names;
pub mod newcomer;
pub mod organisation;
pub mod profile;
pub mod rotation;
pub mod service_options;
pub mod settings;
pub mod summary;
pub mod volume;

pub use caller_error::CallerError;
pub use card::{Card, CardError, MAX_NAME_BYTES, NameError, PublicKeys, Role, parse_name};
pub use cluster_file::{Addresses, ClusterFile, ClusterFileError};
pub use document::{FormatError, InvalidFile};
pub use genesis_checks::ImpossibleAccounts;
pub use inherited_routes::InheritedRoutes;
pub use names::{Names, with_name};
