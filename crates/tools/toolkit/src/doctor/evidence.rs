//! Reports replicas against which there is verified evidence of misbehaviour (R17).

use super::finding::Finding;
use super::observation::Observation;
use crate::evidence::describe_kind;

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
                      pbft evidence list, and evict it with pbft member replace";
        Finding::critical("Evidence", Some(id.0), message, observed.advise_change(action))
    };
    observed.proven_faulty().into_iter().map(finding).collect()
}
