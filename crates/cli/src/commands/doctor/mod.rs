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
mod progress;
mod voting;

use crate::client_home::{ClientHome, ClientOptions, Cluster};
use crate::commands::evidence::one_per_offence;
use crate::commands::status::REPORT_TIMEOUT;
use crate::failure::Failure;
use crate::output::{by_ok, print_text};
use finding::{Diagnosis, Finding, Severity};
use observation::Observation;
use pbft_message::{Authenticator, ReplicaId, ReplicaReport};
use pbft_node::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Time to wait for a quorum of connections. Enough to connect to replicas that are up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of the second attempt to fetch evidence that did not arrive with the reports.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between the two observations; only findings present in both are reported. A normal view change is shorter.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// Diagnose a cluster and suggest fixes.
///
/// Checks for missing or lagging replicas, loss of quorum, stalled ordering, clock skew, mixed versions, low disk space,
/// evidence of misbehaviour, and wrong keys or addresses.
///
/// A problem is reported only if it is still present a second later. Findings rely on the replicas' own reports, which a
/// faulty replica can falsify.
///
/// Exit code 0 if nothing is wrong, 1 otherwise.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft doctor --home net/client-0\n  pbft doctor -o json | jq -r '.findings[].code'")]
pub struct Doctor {
    #[command(flatten)]
    options: ClientOptions,
}

impl Doctor {
    pub fn run(self) -> ExitCode {
        let addresses = ClientHome::load(&self.options.home).map(|home| home.addresses);
        let found = addresses.and_then(|addresses| self.options.run(|cluster| examine(cluster, addresses)));
        self.options.format.end(found, show)
    }
}

async fn examine(cluster: Cluster, addresses: Vec<String>) -> Result<(Diagnosis, ExitCode), Failure> {
    // Continue without a quorum: that is a finding too. Slower replicas can still connect during the observation.
    let _ = cluster.client.wait_for_quorum(CONNECT_TIMEOUT.min(cluster.timeout)).await;
    let next = Instant::now().checked_add(RECHECK_DELAY);
    let first = findings(&observe(&cluster, addresses.clone()).await);
    let mut diagnosis = Diagnosis::new(first.clone());
    if !first.is_empty() {
        sleep_until(next.unwrap_or_else(Instant::now)).await;
        let second = findings(&observe(&cluster, addresses).await);
        let persists = |finding: &Finding| first.iter().any(|before| before.is_same(finding));
        diagnosis = Diagnosis::new(second.into_iter().filter(persists).collect());
    }
    Ok(by_ok(diagnosis.ok, diagnosis))
}

async fn observe(cluster: &Cluster, addresses: Vec<String>) -> Observation {
    let (reports, mut evidence) = tokio::join!(cluster.client.reports(REPORT_TIMEOUT), cluster.client.evidence(REPORT_TIMEOUT));
    let is_late = |(replica, report): &(ReplicaId, Option<ReplicaReport>)| {
        report.as_ref().is_some_and(|report| report.evidence > 0) && evidence.iter().all(|(of, _)| of != replica)
    };
    // Proofs can be large, so retry with a longer timeout for slow links.
    if reports.iter().any(is_late) {
        evidence = cluster.client.evidence(EVIDENCE_TIMEOUT.min(cluster.timeout)).await;
    }
    let authenticator = Authenticator::new(cluster.genesis.clone());
    let pieces = evidence.into_iter().flat_map(|(_, pieces)| pieces);
    let proven = pieces.filter(|piece| authenticator.verify_evidence(piece.clone()).is_ok());
    Observation {
        genesis: cluster.genesis.clone(),
        addresses,
        reports: reports.into_iter().filter_map(|(id, report)| Some((id, report?))).collect(),
        problems: cluster.client.dial_problems(),
        evidence: one_per_offence(proven.collect()),
    }
}

fn findings(observed: &Observation) -> Vec<Finding> {
    let groups =
        [availability::find, progress::find, evidence::find, voting::find, execution::find, links::find, clocks::find, hosts::find];
    groups.iter().flat_map(|find| find(observed)).collect()
}

fn show(diagnosis: &Diagnosis) {
    if diagnosis.findings.is_empty() {
        return print_text("no problems found: every replica answers, votes and is up to date");
    }
    for Finding { severity, code, message, action, .. } in &diagnosis.findings {
        let severity = if *severity == Severity::Critical { "CRITICAL" } else { "warning" };
        print_text(&format!("{severity} {code}: {message}.\n    {action}."));
    }
}
