//! The code that every command needs: its failure, its input and output, and its progress.

#![allow(missing_docs, reason = "an internal library")]

pub mod failure;
pub mod input;
pub mod json_lines;
pub mod output;
pub mod progress;
pub mod signals;
pub mod usage;
