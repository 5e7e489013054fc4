//! Observes a cluster, and diagnoses its problems. Nothing here changes the cluster.
//!
//! - [`observer`]: collects the replicas' reports, through a client or from one replica's HTTP endpoint;
//! - [`status`]: whether a quorum votes, and whether its state is stable;
//! - [`doctor`]: findings, each with its remedy;
//! - [`voters`] and [`drain`]: which replicas can vote, and whether the cluster can do without one;
//! - [`evidence`]: collects, verifies and stores the proofs that a replica lied;
//! - [`postings`]: the proposals that the replicas hold.

pub mod clients;
pub mod doctor;
pub mod drain;
pub mod evidence;
pub mod observer;
pub mod postings;
pub mod programs;
pub mod status;
pub mod voters;
