//! Changes of membership, as the commands share them: proposing, describing and storing one (R22).

pub mod amendment_text;
pub mod approve;
pub mod describe;
pub mod liars;
mod policy_effects;
pub mod policy_text;
pub mod policy_warnings;
pub mod proposal;
pub mod propose;
pub mod repeat;
pub mod signers;
pub mod threshold;
pub mod withdraw;
