//! Evidence as the tools describe and store it (R17).

pub mod file;
mod proof;

pub use proof::{Proof, describe_kind};
