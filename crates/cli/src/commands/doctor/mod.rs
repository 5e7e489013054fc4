//! `pbft doctor`: diagnoses a cluster. Each check module has a pure `find` function from an [`Observation`] to findings.

mod availability;
mod clocks;
mod evidence;
mod execution;
mod finding;
#[cfg(test)]
pub mod fixture;
mod hosts;
mod links;
pub mod observation;
mod operators;
mod progress;
mod quota;
mod round_trips;
mod voting;

pub use finding::{Diagnosis, Finding};

use crate::failure::Failure;
use crate::observer::{Observer, ObserverOptions, QUERY_TIMEOUT, seen_by_note};
use crate::output::{by_ok, print_stderr, print_text};
use crate::service_options::enforced_quota;
use finding::Severity;
use observation::Observation;
use pbft_node::ExitCode;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Delay between the two observations; only findings present in both are reported. A normal view change is shorter.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// Diagnose a cluster and suggest fixes.
///
/// Checks for missing or lagging replicas, loss of quorum, stalled ordering, clock skew, mixed versions, low disk space, a
/// store near its quota, evidence of misbehaviour, timers that are too short for the round trips, and wrong keys or addresses.
///
/// A problem is reported only if it is still present a second later. Findings rely on the replicas' own reports, which a
/// faulty replica can falsify. With a replica's home, only that replica is examined in full; for the others, only whether it
/// hears from them, whether they vote, and their views.
///
/// Exit code 0 if nothing is wrong, 1 otherwise.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft doctor --home net/client-0\n  pbft doctor -o json | jq -r '.findings[].code'")]
pub struct Doctor {
    #[command(flatten)]
    options: ObserverOptions,
}

impl Doctor {
    pub fn run(self) -> ExitCode {
        self.options.client.format.end(self.options.run(examine), show)
    }
}

async fn examine(observer: Observer) -> Result<(Diagnosis, ExitCode), Failure> {
    // Continue without a quorum: that is a finding too. Slower replicas can still connect during the observation.
    let connect_time = observer.wait_for_connections().await;
    // Replicas of wire version 1 give no link report, so this wait is fixed. Connecting took more than a round trip.
    let link_timeout = connect_time.max(QUERY_TIMEOUT);
    let next = Instant::now().checked_add(RECHECK_DELAY);
    let first = diagnose(&observer, link_timeout).await;
    let mut diagnosis = Diagnosis::new(first.clone());
    if !diagnosis.ok {
        sleep_until(next.unwrap_or_else(Instant::now)).await;
        let second = diagnose(&observer, link_timeout).await;
        let persists = |finding: &Finding| first.iter().any(|before| before.is_same(finding));
        diagnosis = Diagnosis::new(second.into_iter().filter(persists).collect());
    }
    if let Some(replica) = observer.seen_by() {
        print_stderr(&format!("pbft: {}", seen_by_note(replica)));
    }
    Ok(by_ok(diagnosis.ok, diagnosis))
}

/// The findings of one observation.
pub async fn diagnose(observer: &Observer, link_timeout: Duration) -> Vec<Finding> {
    let (reports, links) = tokio::join!(observer.reports(), observer.link_reports(link_timeout));
    // Collecting the reports has brought the epoch up to date.
    let quota = enforced_quota(&observer.members(), observer.chain().head().service_settings());
    let (used_bytes, agreed_times) = match quota {
        Some(_) => tokio::join!(observer.used_bytes(link_timeout), observer.agreed_times(link_timeout)),
        None => (BTreeMap::new(), BTreeMap::new()),
    };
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
        quota,
        used_bytes,
        agreed_times,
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
        clocks::find,
        hosts::find,
        quota::find,
        operators::find,
    ];
    groups.iter().flat_map(|find| find(observed)).collect()
}

fn show(diagnosis: &Diagnosis) {
    if diagnosis.ok {
        print_text("no problems found: every replica answers, votes and is up to date");
    }
    for Finding { severity, code, message, action, .. } in &diagnosis.findings {
        let severity = match severity {
            Severity::Critical => "CRITICAL",
            Severity::Warning => "warning",
            Severity::Ok => "note",
        };
        print_text(&format!("{severity} {code}: {message}.\n    {action}."));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fixture::{codes, without};
    use pbft_message::ReplicaId;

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
    fn a_replica_that_hears_a_quorum_names_the_peer_that_it_misses() {
        let found = findings(&Observation { seen_by: Some(ReplicaId(3)), ..without(&[1]) });
        assert_eq!(codes(&found), [("Unreachable", Some(1))]);
        assert_eq!(found[0].message, "replica 3 does not hear from replica 1 at 127.0.0.1:7101");
    }
}
