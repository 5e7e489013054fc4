//! Notes a cluster that can never change its membership (R22).

use super::finding::{Finding, Severity};
use super::observation::Observation;

pub fn find(observed: &Observation) -> Vec<Finding> {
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
    fn only_a_cluster_without_operators_is_noted() {
        let mut observed = healthy();
        assert_eq!(codes(&find(&observed)), []);
        Arc::make_mut(&mut observed.genesis).operators.clear();
        assert_eq!(codes(&find(&observed)), [("NoOperators", None)]);
    }
}
