//! Founds, diagnoses and changes a PBFT cluster.
//!
//! [`ceremony`], [`diagnosis`] and [`changes`] take values and return values, and each may import those before it. They print nothing,
//! and their errors state the codes of `pbft`. [`options`] has the command-line forms of their values.

pub mod ceremony;
pub mod changes;
pub mod diagnosis;
pub mod options;
