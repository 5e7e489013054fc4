//! Proofs of lies (R17).

use super::finding::Finding;
use super::observation::Observation;
use crate::commands::evidence::describe;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let finding = |id: pbft_message::ReplicaId| {
        let lies: Vec<String> = observed.evidence.iter().filter(|evidence| evidence.accused().0 == id).map(describe).collect();
        let message =
            format!("replica {id} is proven to have lied, {} times: {}", lies.len(), lies.first().map_or("", String::as_str));
        let action = "Ask who runs it: it lies, or its disk was rolled back. pbft evidence list writes the proofs into files";
        Finding::critical("Evidence", Some(id.0), message, action)
    };
    observed.proven_faulty().into_iter().map(finding).collect()
}
