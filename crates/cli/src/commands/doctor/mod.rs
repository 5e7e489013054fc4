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
mod round_trips;
mod voting;

use crate::failure::Failure;
use crate::observer::{Observer, ObserverOptions, REPORT_TIMEOUT, seen_by_note};
use crate::output::{by_ok, print_stderr, print_text};
use finding::{Diagnosis, Finding, Severity};
use observation::Observation;
use pbft_node::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Time to wait for a quorum of connections. Enough to connect to replicas that are up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between the two observations; only findings present in both are reported. A normal view change is shorter.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// Diagnose a cluster and suggest fixes.
///
/// Checks for missing or lagging replicas, loss of quorum, stalled ordering, clock skew, mixed versions, low disk space,
/// evidence of misbehaviour, timers that are too short for the round trips, and wrong keys or addresses.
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
    let _ = observer.wait_for_quorum(CONNECT_TIMEOUT.min(observer.timeout)).await;
    let next = Instant::now().checked_add(RECHECK_DELAY);
    let first = diagnose(&observer).await;
    let mut diagnosis = Diagnosis::new(first.clone());
    if !first.is_empty() {
        sleep_until(next.unwrap_or_else(Instant::now)).await;
        let second = diagnose(&observer).await;
        let persists = |finding: &Finding| first.iter().any(|before| before.is_same(finding));
        diagnosis = Diagnosis::new(second.into_iter().filter(persists).collect());
    }
    if let Some(replica) = observer.seen_by() {
        print_stderr(&format!("pbft: {}", seen_by_note(replica)));
    }
    Ok(by_ok(diagnosis.ok, diagnosis))
}

async fn diagnose(observer: &Observer) -> Vec<Finding> {
    let (reports, links) = tokio::join!(observer.reports(REPORT_TIMEOUT), observer.link_reports(REPORT_TIMEOUT));
    let reports = match reports {
        Ok(reports) => reports,
        Err(failure) => {
            let action = "If it is not running, look in its log for the cause and start it again";
            return vec![Finding::warning("Unreachable", observer.seen_by().map(|id| id.0), failure.message, action)];
        }
    };
    findings(&Observation {
        genesis: observer.genesis.clone(),
        addresses: observer.addresses.clone(),
        problems: observer.dial_problems(),
        lies: observer.lies(&reports).await,
        reports,
        links,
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
    ];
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
