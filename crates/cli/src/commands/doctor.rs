//! `pbft doctor`: observes a cluster twice, and prints the findings that persist.

use pbft_ceremony::Names;
use pbft_command::failure::Failure;
use pbft_command::output::{by_ok, print_stderr, print_text};
use pbft_diagnosis::doctor::{Diagnosis, FastPathUse, Finding, Severity, diagnose};
use pbft_diagnosis::observer::{Observer, ObserverOptions, QUERY_TIMEOUT, seen_by_note};
use pbft_options::home_names;
use pbft_process::ExitCode;
use serde::Serialize;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Delay between the two observations; only findings present in both are reported. A normal view change is shorter.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// Diagnose a cluster and suggest fixes.
///
/// Checks for missing or lagging replicas, loss of quorum, stalled ordering, clock skew, mixed versions, low disk space, a
/// store near its quota, evidence of misbehaviour, timers that are too short for the round trips, raised timeouts, and wrong keys
/// or addresses. It also says how many recent batches committed in one round of votes, and which replicas prevented that.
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

#[derive(Serialize)]
struct Output {
    #[serde(flatten)]
    diagnosis: Diagnosis,
    #[serde(skip_serializing_if = "Option::is_none")]
    fast_path: Option<FastPathUse>,
}

impl Doctor {
    pub fn run(self) -> ExitCode {
        let names = home_names(&self.options.client.home);
        self.options.client.format.end(self.options.run(async |observer| examine(observer, &names).await), show)
    }
}

async fn examine(observer: Observer, names: &Names) -> Result<(Output, ExitCode), Failure> {
    // Continue without a quorum: that is a finding too. Slower replicas can still connect during the observation.
    let connect_time = observer.wait_for_connections().await;
    // A replica may give no link report, so this wait is fixed. Connecting took more than a round trip.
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
    let names = names.following(&observer.chain());
    diagnosis.findings = diagnosis.findings.into_iter().map(|finding| finding.named(&names, &observer.members())).collect();
    if let Some(replica) = observer.seen_by() {
        print_stderr(&format!("pbft: {}", seen_by_note(replica)));
    }
    let fast_path = FastPathUse::of(&observer.fast_path_reports(link_timeout).await, observer.members().replica_ids());
    Ok(by_ok(diagnosis.ok, Output { diagnosis, fast_path }))
}

fn show(Output { diagnosis, fast_path }: &Output) {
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
    if let Some(fast_path) = fast_path {
        print_text(&fast_path.to_string());
    }
}
