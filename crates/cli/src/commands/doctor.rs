//! `pbft doctor`: observes a cluster twice, and prints the findings that persist.

use pbft_admin::diagnosis::doctor::{Examination, Finding, Severity, examine};
use pbft_admin::options::{ObserverOptions, home_names, seen_by_note};
use pbft_os::ExitCode;
use pbft_os::command::output::{by_ok, print_stderr, print_text};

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

impl Doctor {
    pub fn run(self) -> ExitCode {
        let names = home_names(&self.options.client.home);
        let examined = self.options.run(async |observer| {
            let examination = examine(&observer, &names).await;
            if let Some(replica) = observer.seen_by() {
                print_stderr(&format!("pbft: {}", seen_by_note(replica)));
            }
            Ok(by_ok(examination.diagnosis.ok, examination))
        });
        self.options.client.format.end(examined, show)
    }
}

fn show(Examination { diagnosis, fast_path }: &Examination) {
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
