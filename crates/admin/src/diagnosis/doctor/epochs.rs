//! Finds replicas that have missed a change of the cluster (R22).

use super::finding::Finding;
use super::observation::Observation;

/// The remedy for a replica that knows no current member, and so can learn of a change from nobody.
pub(super) const EXPORT_ADVICE: &str =
    "stop it, write the file hand-offs into its home with pbft member export HOME/hand-offs --home OPERATOR, and start it again";

pub fn find(observed: &Observation) -> Vec<Finding> {
    let finding = |id: pbft_message::ReplicaId| {
        let message = format!("replica {id} has missed a change: it has not entered epoch {}, and does not vote", observed.epoch.0);
        let action = format!("It catches up by itself if it knows the keys of a running member. If this persists, {EXPORT_ADVICE}");
        Finding::warning("OldEpoch", Some(id.0), message, action)
    };
    observed.outdated.iter().copied().map(finding).collect()
}
