//! Reading and writing the files that people handle: configuration, keys, transactions, backups and reports.
//!
//! Every input has a [`Limit`]. Text is UTF-8 or UTF-16, and a mistake is reported in one printable line, with its position
//! and its cause. Only the errors of [`paths`] include the path; callers prefix the others. An [`Output`] appears complete and
//! durable or not at all, and never replaces a file of another [`Kind`].
//!
//! Every library builds on this crate, so it must not depend on `serde_json`: its `PartialEq` impls for integers break type
//! inference in the programs that use those libraries.

mod address;
pub mod armor;
mod directory;
mod document;
pub mod duration;
mod environment;
mod input;
mod mistake;
mod output;
pub mod paths;
pub mod process;
mod read_error;
mod service_config;
pub mod size;
mod temporary;
mod text;

pub use address::{address_mistake, is_host_and_port};
pub use directory::{create_directory, parent_directory, sync_directory};
pub use document::{parse_toml, read_toml};
pub use environment::Overrides;
pub use input::{read_bytes, read_stream, read_text};
pub use mistake::{located_mistake, without_credentials};
pub use output::{Kind, Output, is_stream};
pub use read_error::{Limit, ReadError};
pub use service_config::{CommandLine, CommandLineError, ServiceConfig};
pub use temporary::{TEMPORARY_PREFIX, TemporaryDirectory, before_first_temporary, remove_temporaries};
pub use text::decode_text;
