//! Reports replicas against which there is verified evidence of misbehaviour (R17).

use super::finding::{Finding, Severity};
use super::observation::Observation;
use crate::diagnosis::evidence::describe_kind;
use crate::diagnosis::observer::EarlierLiar;

/// The code of the note about a key that has lied and left.
pub const EARLIER_LIAR: &str = "EarlierLiar";

pub fn find(observed: &Observation) -> Vec<Finding> {
    let finding = |id: pbft_message::ReplicaId| {
        let lies = observed.lies.iter().filter(|(accused, _, _)| *accused == id);
        let proofs: Vec<String> =
            lies.map(|(_, kind, view)| format!("it signed {}, for view {view}", describe_kind(*kind))).collect();
        let message = format!(
            "replica {id} is proven to have lied; proof 1 of {}: {}",
            proofs.len(),
            proofs.first().map_or("", String::as_str)
        );
        let action = "Contact its operator: the replica is Byzantine, or its disk was rolled back. Save the proofs with \
                      pbft evidence list. Then expel its organisation as that command says, or evict only the replica with \
                      pbft member replace";
        Finding::critical("Evidence", Some(id.0), message, observed.advise_change(action))
    };
    observed.proven_faulty().into_iter().map(finding).chain(observed.earlier_liars.iter().map(earlier_liar)).collect()
}

/// New keys end the evidence's effect, but not what it says about their owner.
fn earlier_liar(EarlierLiar { key, epoch, seat }: &EarlierLiar) -> Finding {
    let fate = seat.map_or_else(|| "it has been removed".to_owned(), |id| format!("replica {id} has taken its seat"));
    let message = format!("the key {key} is proven to have lied in epoch {}; {fate}", epoch.0);
    let action = "If its owner still runs a replica, decide whether to trust it. pbft evidence list saves the proof";
    Finding { severity: Severity::Ok, ..Finding::warning(EARLIER_LIAR, None, message, action) }
}
