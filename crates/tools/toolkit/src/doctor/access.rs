//! Notes a production cluster in which one client can write everything (R28).

use super::finding::{Finding, Severity};
use super::observation::Observation;

/// This is only a note, because a cluster whose clients trust each other is healthy.
pub fn find(observed: &Observation) -> Vec<Finding> {
    let is_open =
        !observed.genesis.test_network && observed.supported(&observed.unrestricted_accounts).is_some_and(|count| count > 0);
    let message = "one client can overwrite or delete every key, so one stolen client key endangers all data";
    let action = "Give each organisation its own ranges with pbft account create, then run pbft account revoke default --all";
    let note = Finding { severity: Severity::Ok, ..Finding::warning("UnrestrictedClient", None, message, action) };
    is_open.then_some(note).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy};
    use super::*;
    use pbft_message::ReplicaId;
    use std::sync::Arc;

    #[test]
    fn r28_only_a_production_cluster_with_an_unrestricted_account_is_noted() {
        let found = |test_network, claims: [u64; 3]| {
            let mut observed = Observation { unrestricted_accounts: (0..).map(ReplicaId).zip(claims).collect(), ..healthy() };
            Arc::make_mut(&mut observed.genesis).test_network = test_network;
            find(&observed)
        };
        assert_eq!(codes(&found(false, [0, 1, 1])), [("UnrestrictedClient", None)]);
        assert_eq!([found(false, [0, 0, 1]), found(true, [1; 3])], [[], []]);
    }
}
