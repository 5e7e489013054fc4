//! Observes a cluster, and diagnoses its problems.

#![allow(missing_docs, reason = "an internal library")]

pub mod doctor;
pub mod evidence;
pub mod observer;
pub mod postings;
pub mod submit_change;
pub mod voters;
