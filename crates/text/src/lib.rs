//! Parses and prints the text that people read and write: TOML, sizes, durations, addresses and pasted binary data.
//!
//! Text is UTF-8 or UTF-16, and a mistake is reported in one printable line, with its position and its cause. This crate does no I/O,
//! so the pure crates can use it. `pbft-os` reads the files.
//!
//! Every library builds on this crate, so it must not depend on `serde_json`: its `PartialEq` impls for integers break type
//! inference in the programs that use those libraries.

mod address;
pub mod armor;
mod decode;
mod document;
pub mod duration;
mod escape;
mod mistake;
mod read_error;
pub mod size;

pub use address::{address_mistake, is_host_and_port};
pub use decode::decode_text;
pub use document::{parse_toml, toml_mistake};
pub use escape::{escape, escape_json, escape_lines};
pub use mistake::{located_mistake, without_credentials};
pub use read_error::{Limit, ReadError};
