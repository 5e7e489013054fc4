//! Notes the proposals that wait for the operators (R36).

use super::finding::{Finding, Severity};
use super::observation::Observation;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let message = match observed.pending_proposals.as_slice() {
        [] => return Vec::new(),
        [id] => format!("the proposal {id} waits for the operators"),
        all => format!("{} proposals wait for the operators", all.len()),
    };
    let action = "Run pbft proposal list to see the effects, and pbft proposal approve if you agree";
    vec![Finding { severity: Severity::Ok, ..Finding::warning("ProposalPending", None, message, action) }]
}
