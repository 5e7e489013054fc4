//! The register: a permanent record of joint writes, and of changes of the policy and the configuration (R37).
//!
//! It is kept as `rows` of the store's map, so it is on disk and part of every snapshot. Nothing ever removes a row.
//!
//! It holds digests instead of values, so that a joint deletion still removes the data.

mod read;
mod rows;
mod write;

pub(super) use rows::row_bytes;
