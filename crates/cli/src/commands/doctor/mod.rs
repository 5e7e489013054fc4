//! `pbft doctor`: what is wrong, and what to do. One file a group of findings, each a pure function of a look.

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

/// For so long a quorum is waited for: longer than it takes to connect to one that is there.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// So long proofs may take that did not come at once.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// From one look to the next, of which both must find what is to be told. A view change takes less.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// Say what is wrong with a cluster, and what to do.
///
/// In plain sentences: which replicas are missing or behind, whether there is a quorum, why nothing is ordered, clocks, versions,
/// disks, proofs of lies, keys and addresses that do not fit.
///
/// It looks twice, a second apart: what passes by itself is no finding. What a replica says of itself is its own word, and
/// may be a lie. Exit code 0 if nothing is wrong, 1 otherwise.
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
    // Without a quorum there is all the more to find. The others have the time of a look to come up.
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
    // Proofs may be large, and far away.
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
        return print_text("all is well: every replica answers, votes and keeps up");
    }
    for Finding { severity, code, message, action, .. } in &diagnosis.findings {
        let severity = if *severity == Severity::Critical { "CRITICAL" } else { "warning" };
        print_text(&format!("{severity} {code}: {message}.\n    {action}."));
    }
}
