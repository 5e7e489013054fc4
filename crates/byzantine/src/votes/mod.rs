//! Strategies that falsify votes, signatures, certificates and evidence.

pub mod bad_signer;
pub mod certificate_forger;
pub mod checkpoint_liar;
pub mod double_voter;
pub mod false_reporter;
pub mod false_witness;
pub mod small_scope_mutator;
pub mod vote_withholder;
