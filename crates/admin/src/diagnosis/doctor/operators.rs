//! Notes a cluster that can never change its membership, or soon no more (R22).

use super::finding::{Finding, Severity};
use super::observation::Observation;
use pbft_message::MAX_EPOCH;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let left = MAX_EPOCH.saturating_sub(observed.epoch.0);
    if left <= MAX_EPOCH / 10 {
        let message = format!("the cluster can make {left} more changes; after that, no replica can be replaced");
        return vec![Finding::warning("EpochsRunOut", None, message, "Plan the move to a successor, with pbft recover")];
    }
    let message = "the cluster has no operators, so it can never change: no replica can be replaced, and no client added";
    let action = "Keep backups. To gain operators, start a new cluster and fill it with pbft snapshot load";
    let note = Finding { severity: Severity::Ok, ..Finding::warning("NoOperators", None, message, action) };
    observed.genesis.operators.is_empty().then_some(note).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy};
    use super::*;
    use std::sync::Arc;

    #[test]
    fn the_last_hundred_epochs_are_announced() {
        let found = |epoch| codes(&find(&Observation { epoch: pbft_message::Epoch(epoch), ..healthy() }));
        assert_eq!([found(899), found(900)], [vec![], vec![("EpochsRunOut", None)]]);
    }

    #[test]
    fn only_a_cluster_without_operators_is_noted() {
        let mut observed = healthy();
        assert_eq!(codes(&find(&observed)), []);
        Arc::make_mut(&mut observed.genesis).operators.clear();
        assert_eq!(codes(&find(&observed)), [("NoOperators", None)]);
    }
}
