//! Collects, verifies, describes and stores the proofs that a replica lied (R17).

mod collect;
pub mod file;
mod proof;

pub use collect::{collect, one_per_offence};
pub use proof::{Proof, describe_kind};
