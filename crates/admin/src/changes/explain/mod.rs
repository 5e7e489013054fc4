//! Says in plain words what a proposal does, and warns its approvers.

pub mod amendment_text;
pub mod client_text;
pub mod describe;
pub mod liars;
pub mod organisation;
mod policy_effects;
pub mod policy_text;
pub mod policy_warnings;
pub mod review;
pub mod signers;
