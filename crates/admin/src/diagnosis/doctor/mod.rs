//! Diagnoses a cluster. Each check module has a pure `find` function from an [`Observation`] to findings.

mod access;
mod availability;
mod clocks;
mod confinement;
mod epochs;
mod evicted;
mod evidence;
mod execution;
mod fast_path;
mod finding;
#[doc(hidden)]
pub mod fixture;
mod hosts;
mod links;
pub mod observation;
mod operators;
mod paths;
mod program;
mod progress;
mod proposals;
mod quota;
mod round_trips;
mod timeouts;
mod tolerance;
mod voting;

pub use fast_path::FastPathUse;
pub use finding::{Diagnosis, Finding, Severity};

use crate::ceremony::Names;
use crate::ceremony::service_options::enforced_quota;
use crate::diagnosis::observer::{Observer, QUERY_TIMEOUT};
use crate::diagnosis::postings::wall_clock;
use observation::Observation;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Delay between the two observations; only findings present in both are reported. A normal view change is shorter.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// The result of [`examine`].
#[derive(Clone, Debug, Serialize)]
pub struct Examination {
    /// The findings that persisted.
    #[serde(flatten)]
    pub diagnosis: Diagnosis,
    /// `None` if no replica has counted a batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fast_path: Option<FastPathUse>,
}

/// Observes a cluster, and again a second later if it has a problem. The findings name the organisations in `names`.
pub async fn examine(observer: &Observer, names: &Names) -> Examination {
    // Continue without a quorum: that is a finding too. Slower replicas can still connect during the observation.
    let connect_time = observer.wait_for_connections().await;
    // A replica may give no link report, so this wait is fixed. Connecting took more than a round trip.
    let link_timeout = connect_time.max(QUERY_TIMEOUT);
    let next = Instant::now().checked_add(RECHECK_DELAY);
    let first = diagnose(observer, link_timeout).await;
    let mut diagnosis = Diagnosis::new(first.clone());
    if !diagnosis.ok {
        sleep_until(next.unwrap_or_else(Instant::now)).await;
        let second = diagnose(observer, link_timeout).await;
        let persists = |finding: &Finding| first.iter().any(|before| before.is_same(finding));
        diagnosis = Diagnosis::new(second.into_iter().filter(persists).collect());
    }
    let names = names.following(&observer.chain());
    if diagnosis.findings.iter().any(|finding| finding.code == evidence::EARLIER_LIAR) {
        let kept_powers = evicted::examine(observer, &names, link_timeout).await;
        diagnosis = Diagnosis::new([diagnosis.findings, kept_powers].concat());
    }
    diagnosis.findings = diagnosis.findings.into_iter().map(|finding| finding.named(&names, &observer.members())).collect();
    let fast_path = FastPathUse::of(&observer.fast_path_reports(link_timeout).await, observer.members().replica_ids());
    Examination { diagnosis, fast_path }
}

/// The findings of one observation.
pub async fn diagnose(observer: &Observer, link_timeout: Duration) -> Vec<Finding> {
    // The replicas read their clocks after this, so a slow answer cannot make this one seem ahead.
    let own_clock = wall_clock();
    let (reports, links, timeouts, pending_proposals, programs, landlock_versions) = tokio::join!(
        observer.reports(),
        observer.link_reports(link_timeout),
        observer.timeout_reports(link_timeout),
        observer.pending_proposals(link_timeout),
        observer.programs(link_timeout),
        observer.landlock_versions(link_timeout)
    );
    // Collecting the reports has brought the epoch up to date.
    let quota = enforced_quota(&observer.members(), observer.chain().head().service_settings());
    let sizes_and_times = async {
        match quota {
            Some(_) => tokio::join!(observer.used_bytes(link_timeout), observer.agreed_times(link_timeout)),
            None => (BTreeMap::new(), BTreeMap::new()),
        }
    };
    let ((used_bytes, agreed_times), unrestricted_accounts, accounts, earlier_liars) = tokio::join!(
        sizes_and_times,
        observer.unrestricted_accounts(link_timeout),
        observer.accounts(link_timeout),
        observer.earlier_liars(link_timeout)
    );
    let reports = match reports {
        Ok(reports) => reports,
        Err(error) => {
            let action = "If it is not running, look in its log for the cause and start it again";
            return vec![Finding::warning("Unreachable", observer.seen_by().map(|id| id.0), error.to_string(), action)];
        }
    };
    let paths = match observer.client() {
        Some(client) => paths::probe(client).await,
        None => BTreeMap::new(),
    };
    let mut observed = Observation {
        genesis: observer.members(),
        addresses: observer.addresses(),
        problems: observer.dial_problems(),
        paths,
        unused_routes: observer.client().map(|client| client.routes().unused(&observer.addresses())).unwrap_or_default(),
        lies: observer.lies(&reports).await,
        earlier_liars,
        outdated: BTreeSet::new(),
        seen_by: observer.seen_by(),
        reports,
        links,
        timeouts,
        quota,
        used_bytes,
        agreed_times,
        unrestricted_accounts,
        accounts,
        uses_data: observer.uses_data(),
        pending_proposals,
        programs,
        landlock_versions,
        own_clock,
        epoch: observer.chain().epoch(),
        store_version: observer.chain().head().store_version(),
    };
    observed.set_aside_earlier_epochs(observer.chain().start());
    findings(&observed)
}

fn findings(observed: &Observation) -> Vec<Finding> {
    let groups = [
        availability::find,
        epochs::find,
        progress::find,
        evidence::find,
        voting::find,
        execution::find,
        links::find,
        tolerance::find,
        round_trips::find,
        timeouts::find,
        clocks::find,
        hosts::find,
        program::find,
        confinement::find,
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
    use crate::diagnosis::observer::EarlierLiar;
    use fixture::{codes, healthy, without};
    use pbft_message::{Epoch, EvidenceKind, ReplicaId, SequenceNumber, View};
    use pbft_network::DialProblem;
    use pbft_protocol::agreement::Alarm;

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

    fn advice(observed: &Observation) -> String {
        findings(observed).iter().map(|finding| format!("{}. {}. ", finding.message, finding.action)).collect()
    }

    #[test]
    fn a_client_that_reaches_at_most_f_replicas_never_advises_a_recovery() {
        for missing in [&[0, 1, 2, 3][..], &[0, 1, 2]] {
            let advice = advice(&without(missing));
            assert!(!advice.contains("pbft recover") && !advice.contains("ordering has stopped"), "{advice}");
            assert!(advice.contains("If they run, this client has wrong addresses"), "{advice}");
        }
        assert!(advice(&without(&[2, 3])).contains("run pbft recover"));
    }

    #[test]
    fn conflicting_certificates_lead_to_an_audit_and_not_to_a_repair_or_a_recovery() {
        let mut observed = healthy();
        let alarms = [Alarm::Diverged(SequenceNumber(64)), Alarm::TooManyFaults(SequenceNumber(64))];
        for (report, alarm) in observed.reports.values_mut().zip(alarms) {
            report.condition.silence = Some("halted".to_owned());
            report.alarm = Some(alarm.to_string());
        }
        let advice = advice(&observed);
        assert!(advice.contains("pbft audit"), "{advice}");
        assert!(["pbftd repair", "pbft recover", "Permanent loss"].iter().all(|wrong| !advice.contains(wrong)), "{advice}");
    }

    #[test]
    fn a_quorum_that_is_lost_to_a_hanging_program_needs_a_correction_and_no_recovery() {
        let mut observed = healthy();
        std::sync::Arc::make_mut(&mut observed.genesis).service.program = true;
        for report in observed.reports.values_mut() {
            report.condition.unready = Some(("still".to_owned(), "the executor has been stalled for 7 s: in words".to_owned()));
        }
        let found = findings(&observed);
        let no_quorum = found.iter().find(|finding| finding.code == "NoQuorum").unwrap();
        let expected =
            "Correct the program, and then restart the replicas that wait for it, as ProgramHangs says. Ordering then resumes";
        assert_eq!(no_quorum.action, expected);
        let advice = advice(&observed);
        assert!(advice.contains("Correct the program before you restart") && !advice.contains("pbft recover"), "{advice}");
    }

    #[test]
    fn a_replica_in_an_earlier_epoch_is_named_with_its_remedy_and_blames_nobody() {
        let mut observed = healthy();
        for report in observed.reports.values_mut() {
            let is_away = report.replica == ReplicaId(1);
            for peer in report.condition.peers.iter_mut().filter(|peer| is_away || peer.replica == ReplicaId(1)) {
                (peer.up, peer.problem) = (false, Some(DialProblem::Refused.name().to_owned()));
            }
        }
        let away = observed.reports.get_mut(&ReplicaId(1)).unwrap();
        (away.stable_checkpoint, away.executed) = (SequenceNumber(0), SequenceNumber(3));
        observed.set_aside_earlier_epochs(SequenceNumber(64));
        let found = findings(&observed);
        assert_eq!(codes(&found), [("OldEpoch", Some(1))]);
        assert!(found[0].action.contains("pbft member export HOME/hand-offs"), "{found:?}");
    }

    #[test]
    fn a_quorum_that_needs_a_fetching_replica_blames_neither_the_network_nor_the_disks() {
        let mut observed = without(&[0]);
        for report in observed.reports.values_mut() {
            report.condition.unready = Some(("no_quorum".to_owned(), String::new()));
        }
        observed.reports.get_mut(&ReplicaId(3)).unwrap().condition.transferring = Some(SequenceNumber(64));
        let found = findings(&observed);
        assert_eq!(codes(&found), [("Unreachable", Some(0)), ("NoQuorum", None)]);
        assert!(found[1].message.starts_with("no quorum until replica 3 has fetched the state"), "{found:?}");
    }

    #[test]
    fn an_earlier_key_that_lied_stays_a_note() {
        let key = healthy().genesis.operators[0].transport_key;
        let liar = EarlierLiar { key, epoch: Epoch(2), seat: Some(ReplicaId(1)) };
        let found = findings(&Observation { earlier_liars: vec![liar], ..healthy() });
        assert_eq!((codes(&found), found[0].severity), (vec![("EarlierLiar", None)], Severity::Ok));
        assert_eq!(found[0].message, format!("the key {key} is proven to have lied in epoch 2; replica 1 has taken its seat"));
    }
}
