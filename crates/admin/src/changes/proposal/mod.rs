//! Proposals as files, which operators can sign without a network.

pub mod file;
pub mod format;
