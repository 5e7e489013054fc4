//! `pbft status`: collects a report from every replica and prints them as a table or as JSON.

mod document;

use crate::client_home::{ClientOptions, Cluster};
use crate::commands::doctor::observation::is_voting;
use crate::failure::Failure;
use crate::output::{print_stderr, print_table, print_text};
use comfy_table::{Cell, Color};
use document::{ReplicaStatus, StatusDocument, instability};
use pbft_message::{Genesis, ReplicaId, ReplicaReport};
use pbft_node::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time to wait for the replicas' reports. Running replicas normally answer within milliseconds.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval between polls with `--wait-stable`.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Show the status of every replica.
///
/// Each row is the replica's own report: role, view, last executed sequence number, stable checkpoint and its state root.
/// `evidence` counts the proofs that it holds against any replica; `pbft evidence list` shows the accused. `refused` counts
/// its refusals by reason.
///
/// The exit code is 5 if fewer than a quorum of replicas are reachable and voting.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  pbft status --home net/client-0\n  pbft status -o json\n  pbft status --wait-stable --timeout 30s"
)]
pub struct Status {
    /// Wait until all reachable replicas (at least a quorum) agree on the stable checkpoint and have executed nothing after it.
    /// The exit code is 5 on timeout.
    #[arg(long)]
    wait_stable: bool,
    #[command(flatten)]
    options: ClientOptions,
}

/// Each replica's report, or `None` if it is unreachable.
type Reports = Vec<(ReplicaId, Option<ReplicaReport>)>;

impl Status {
    pub fn run(self) -> ExitCode {
        let found = self.options.run(|cluster| self.query(cluster));
        self.options.format.end(found, show)
    }

    async fn query(&self, cluster: Cluster) -> Result<(StatusDocument, ExitCode), Failure> {
        let deadline = Instant::now().checked_add(cluster.timeout);
        match cluster.client.wait_for_quorum(cluster.timeout).await.map_err(|error| cluster.failure(&error)) {
            Err(failure) if failure.exit == ExitCode::Refused => return Err(failure),
            _ => {} // show the available reports even without a quorum
        }
        loop {
            let reports: Reports = cluster.client.reports(REPORT_TIMEOUT).await;
            let problem = problem(&reports, &cluster.genesis, self.wait_stable);
            let timed_out = deadline.is_none_or(|deadline| Instant::now() >= deadline);
            if problem.is_none() || !self.wait_stable || timed_out {
                let code = if problem.is_some() { ExitCode::Unknown } else { ExitCode::Yes };
                return Ok((StatusDocument::new(&cluster.genesis, &reports, problem), code));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The error code and message if there is no quorum or, with `wait_stable`, no stable state.
fn problem(reports: &Reports, genesis: &Genesis, wait_stable: bool) -> Option<(&'static str, String)> {
    let reachable: Vec<&ReplicaReport> = reports.iter().filter_map(|(_, report)| report.as_ref()).collect();
    let (quorum, voters) = (genesis.quorum(), reachable.iter().filter(|report| is_voting(report)).count());
    if voters < quorum {
        let message = match reachable.len() {
            found if found < quorum => format!("no quorum: {found} of {quorum} required replicas are reachable"),
            found => format!("no quorum: {voters} of the {found} reachable replicas vote, {quorum} are required"),
        };
        return Some(("NoQuorum", format!("{message}; run `pbft doctor` to find the cause")));
    }
    if !wait_stable {
        return None;
    }
    instability(&reachable).map(|reason| ("NotStable", reason))
}

fn show(document: &StatusDocument) {
    let StatusDocument { cluster_id, n, f, quorum, .. } = document;
    print_text(&format!("cluster {cluster_id}: n = {n}, f = {f}, a quorum is {quorum}"));
    let header = ["replica", "role", "view", "executed", "stable", "state root", "peers up", "view changes", "evidence", "refused"];
    print_table(&header, document.replicas.iter().map(row));
    for status in &document.replicas {
        if let Some(alarm) = status.report.as_ref().and_then(|report| report.alarm.as_ref()) {
            print_text(&format!("replica {} stopped voting: {}", status.replica, alarm.escape_debug()));
        }
    }
    if let Some(error) = &document.error {
        print_stderr(&format!("pbft: {}", error.message));
    }
}

fn row(status: &ReplicaStatus) -> Vec<Cell> {
    let Some(report) = &status.report else {
        return vec![Cell::new(status.replica), Cell::new("unreachable").fg(Color::Red)];
    };
    let role = match (report.role, report.active) {
        (role, _) if report.disk_full => Cell::new(format!("{role}, disk full")).fg(Color::Red),
        ("halted", _) => Cell::new("halted").fg(Color::Red),
        ("primary", true) => Cell::new("primary").fg(Color::Green),
        (role, true) => Cell::new(role),
        (role, false) => Cell::new(format!("{role}, changing view")).fg(Color::Yellow),
    };
    let evidence = Cell::new(report.evidence);
    let refused: Vec<String> = report.refused.iter().map(|(reason, count)| format!("{}: {count}", reason.escape_debug())).collect();
    vec![
        Cell::new(status.replica),
        role,
        Cell::new(report.view),
        Cell::new(report.executed),
        Cell::new(report.stable_checkpoint),
        Cell::new(report.state_root.short()),
        Cell::new(report.peers_up),
        Cell::new(report.view_changes),
        if report.evidence > 0 { evidence.fg(Color::Red) } else { evidence },
        Cell::new(refused.join(", ")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::doctor::fixture::without;
    use crate::commands::doctor::observation::Observation;

    #[test]
    fn non_voting_replicas_do_not_count_towards_a_quorum() {
        let mut observed = without(&[2]);
        let problem = |observed: &Observation, wait_stable| {
            let reports = observed.genesis.replica_ids().map(|id| (id, observed.reports.get(&id).cloned())).collect();
            problem(&reports, &observed.genesis, wait_stable)
        };
        assert_eq!(problem(&observed, true), None);
        observed.reports.get_mut(&ReplicaId(0)).unwrap().condition.silence = Some("learner".to_owned());
        for wait_stable in [false, true] {
            let (code, message) = problem(&observed, wait_stable).unwrap();
            assert_eq!(code, "NoQuorum");
            assert!(message.starts_with("no quorum: 2 of the 3 reachable replicas vote, 3 are required"), "{message}");
        }
    }
}
