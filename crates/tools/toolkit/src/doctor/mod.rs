//! Diagnoses a cluster. Each check module has a pure `find` function from an [`Observation`] to findings.

mod access;
mod availability;
mod clocks;
mod evidence;
mod execution;
mod fast_path;
mod finding;
pub mod fixture;
mod hosts;
mod links;
pub mod observation;
mod operators;
mod progress;
mod proposals;
mod quota;
mod round_trips;
mod timeouts;
mod voting;

pub use fast_path::FastPathUse;
pub use finding::{Diagnosis, Finding, Severity};

use crate::observer::Observer;
use crate::postings::wall_clock;
use crate::service_options::enforced_quota;
use observation::Observation;
use std::collections::BTreeMap;
use std::time::Duration;

/// The findings of one observation.
pub async fn diagnose(observer: &Observer, link_timeout: Duration) -> Vec<Finding> {
    // The replicas read their clocks after this, so a slow answer cannot make this one seem ahead.
    let own_clock = wall_clock();
    let (reports, links, raised_timeouts, pending_proposals) = tokio::join!(
        observer.reports(),
        observer.link_reports(link_timeout),
        observer.raised_timeouts(link_timeout),
        observer.pending_proposals(link_timeout)
    );
    // Collecting the reports has brought the epoch up to date.
    let quota = enforced_quota(&observer.members(), observer.chain().head().service_settings());
    let sizes_and_times = async {
        match quota {
            Some(_) => tokio::join!(observer.used_bytes(link_timeout), observer.agreed_times(link_timeout)),
            None => (BTreeMap::new(), BTreeMap::new()),
        }
    };
    let ((used_bytes, agreed_times), unrestricted_accounts, accounts) =
        tokio::join!(sizes_and_times, observer.unrestricted_accounts(link_timeout), observer.accounts(link_timeout));
    let reports = match reports {
        Ok(reports) => reports,
        Err(failure) => {
            let action = "If it is not running, look in its log for the cause and start it again";
            return vec![Finding::warning("Unreachable", observer.seen_by().map(|id| id.0), failure.message, action)];
        }
    };
    findings(&Observation {
        genesis: observer.members(),
        addresses: observer.addresses(),
        problems: observer.dial_problems(),
        lies: observer.lies(&reports).await,
        seen_by: observer.seen_by(),
        reports,
        links,
        raised_timeouts,
        quota,
        used_bytes,
        agreed_times,
        unrestricted_accounts,
        accounts,
        uses_data: observer.uses_data(),
        pending_proposals,
        own_clock,
        epoch: observer.chain().epoch(),
        store_version: observer.chain().head().service_version(),
    })
}

fn findings(observed: &Observation) -> Vec<Finding> {
    let groups = [
        availability::find,
        progress::find,
        evidence::find,
        voting::find,
        execution::find,
        links::find,
        round_trips::find,
        timeouts::find,
        clocks::find,
        hosts::find,
        quota::find,
        operators::find,
        access::find,
        proposals::find,
    ];
    groups.iter().flat_map(|find| find(observed)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use fixture::{codes, without};
    use pbft_message::{EvidenceKind, ReplicaId, View};
    use pbft_network::DialProblem;

    #[test]
    fn a_replica_that_is_cut_off_does_not_blame_its_peers() {
        let mut observed = Observation { seen_by: Some(ReplicaId(3)), ..without(&[0, 1, 2]) };
        let report = observed.reports.get_mut(&ReplicaId(3)).unwrap();
        (report.active, report.condition.owed) = (false, 60_000);
        let found = findings(&observed);
        assert_eq!((codes(&found), found[0].severity), (vec![("CannotJudge", Some(3))], Severity::Warning));
        let expected = "replica 3 hears from too few peers to tell whether the cluster works: nothing from replicas 0, 1 and 2";
        assert_eq!(found[0].message, expected);
    }

    #[test]
    fn advice_to_change_the_membership_depends_on_a_quorum() {
        let advised_changes = |observed: &Observation| -> Vec<String> {
            findings(observed).iter().filter_map(|finding| Some(finding.action.split_once("pbft member ")?.1.to_owned())).collect()
        };
        let with_learner_and_liar = |mut observed: Observation| {
            observed.reports.get_mut(&ReplicaId(0)).unwrap().condition.silence = Some("learner".to_owned());
            observed.lies.insert((ReplicaId(1), EvidenceKind::TwoPrepares, View(0)));
            observed
        };
        assert_eq!(advised_changes(&without(&[3])), ["restore"]);
        assert_eq!(advised_changes(&without(&[2, 3])), [""; 0]);
        assert_eq!(advised_changes(&without(&[0, 1, 2, 3])), [""; 0]);
        assert!(findings(&without(&[0, 1, 2, 3])).iter().any(|finding| finding.action.ends_with("run pbft recover")));
        let mut undetermined = without(&[2, 3]);
        undetermined.problems.insert(ReplicaId(2), DialProblem::Refused);
        assert_eq!(advised_changes(&undetermined), ["restore"]);
        assert_eq!(advised_changes(&with_learner_and_liar(without(&[]))), ["replace", "restore"]);
        assert_eq!(
            advised_changes(&with_learner_and_liar(without(&[3]))),
            ["replace, which needs a quorum first", "restore, which needs a quorum first"]
        );
    }

    #[test]
    fn a_replica_that_hears_a_quorum_names_the_peer_that_it_misses() {
        let found = findings(&Observation { seen_by: Some(ReplicaId(3)), ..without(&[1]) });
        assert_eq!(codes(&found), [("Unreachable", Some(1))]);
        assert_eq!(found[0].message, "replica 3 does not hear from replica 1 at 127.0.0.1:7101");
    }
}
