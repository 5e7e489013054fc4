//! The one test of which replicas can vote now. Whatever takes a vote away must leave a quorum of these.

use crate::diagnosis::doctor::observation::{is_cut_off, is_fetching_state, is_voting, unready_reason};
use crate::diagnosis::observer::Reports;
use pbft_message::{Chain, ReplicaId, ReplicaReport, SequenceNumber};
use std::collections::BTreeSet;

/// The replicas that sign votes, reach a quorum, have the state, and keep up with execution in the newest epoch of `chain`.
///
/// A replica that is catching up still signs some votes, but no checkpoint. A quorum that needs it stops when the log is full.
pub fn able_voters(reports: &Reports, chain: &Chain) -> BTreeSet<ReplicaId> {
    let members = chain.head().amended();
    let mut positions: Vec<SequenceNumber> = reports.values().map(|report| report.executed).collect();
    positions.sort_unstable();
    // A correct replica has come this far.
    let reached = positions.into_iter().rev().nth(members.max_faulty()).unwrap_or_default();
    let is_able = |report: &ReplicaReport| {
        let is_behind = matches!(unready_reason(report), "behind" | "slow_signer")
            || reached.above(report.executed) > members.parameters.log_window;
        let has_state = !is_fetching_state(report) && report.executed >= chain.start();
        is_voting(report) && !is_cut_off(report) && has_state && !is_behind
    };
    reports.iter().filter(|(_, report)| is_able(report)).map(|(id, _)| *id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::{healthy, unready};
    use crate::diagnosis::doctor::observation::Observation;

    fn voters(observed: &Observation) -> Vec<u32> {
        able_voters(&observed.reports, &Chain::new(observed.genesis.clone())).into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn a_replica_that_is_catching_up_or_cut_off_cannot_vote() {
        for reason in ["starting", "still", "disk_full", "no_quorum", "transferring", "damaged", "behind", "slow_signer"] {
            assert_eq!(voters(&unready(2, reason)), [0, 1, 3], "{reason}");
        }
        for reason in ["view_change", "snapshot_stalled"] {
            assert_eq!(voters(&unready(2, reason)), [0, 1, 2, 3], "{reason}");
        }
        let mut hidden = unready(2, "view_change");
        hidden.reports.get_mut(&ReplicaId(2)).unwrap().condition.transferring = Some(SequenceNumber(64));
        assert_eq!(voters(&hidden), [0, 1, 3]);
    }

    #[test]
    fn one_liar_cannot_make_the_others_seem_behind() {
        let mut observed = healthy();
        observed.reports.get_mut(&ReplicaId(0)).unwrap().executed = SequenceNumber(9000);
        assert_eq!(voters(&observed), [0, 1, 2, 3]);
        observed.reports.get_mut(&ReplicaId(1)).unwrap().executed = SequenceNumber(9000);
        assert_eq!(voters(&observed), [0, 1]);
    }
}
