//! The steps that need the cluster (R22, R36).

mod approve;
mod builds;
mod change;
mod client_edits;
pub mod clients;
pub mod context;
pub mod current_policy;
mod failed_approval;
mod logins;
mod organisation;
pub mod outcome;
pub mod pending;
mod policy;
mod post;
mod respond;
pub mod rotation;
pub mod secret_reuse;
pub mod submit;
mod suspend;
mod withdraw;
