//! `pbft status`: collects a report from every replica and prints them as a table or as JSON.

mod document;

use comfy_table::{Cell, Color};
use document::{ReplicaStatus, StatusDocument, instability};
use pbft_ceremony::with_name;
use pbft_command::failure::Failure;
use pbft_command::output::{print_stderr, print_table, print_text};
use pbft_diagnosis::doctor::observation::is_voting;
use pbft_diagnosis::observer::{NOT_VOTING, Observer, ObserverOptions, QUERY_TIMEOUT, Reports, accused, seen_by_note};
use pbft_message::{Genesis, ReplicaReport};
use pbft_options::home_names;
use pbft_process::{ExitCode, escape};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between polls with `--wait-stable`.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Show the status of every replica.
///
/// Each row is the replica's own report: role, view, last executed sequence number, stable checkpoint and its state root.
/// `evidence` counts the proofs that it holds against any replica; they are verified, and a replica that lied is named.
/// `refused` counts its refusals by reason. With a replica's home, the other rows show what that replica last heard.
/// A note below the table names each replica that has raised its timeout, and gives the reason.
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
    options: ObserverOptions,
}

impl Status {
    pub fn run(self) -> ExitCode {
        let found = self.options.run(async |observer| self.query(observer).await);
        self.options.client.format.end(found, show)
    }

    async fn query(&self, observer: Observer) -> Result<(StatusDocument, ExitCode), Failure> {
        let deadline = Instant::now().checked_add(observer.timeout);
        match observer.wait_for_quorum(observer.timeout).await {
            Err(failure) if failure.exit == ExitCode::Refused => return Err(failure),
            _ => {} // show the available reports even without a quorum
        }
        let query_timeout = observer.timeout.max(QUERY_TIMEOUT);
        let mut raised_timeouts;
        let (reports, mut problem) = loop {
            let (reports, raised) = tokio::join!(observer.reports(), observer.raised_timeouts(query_timeout));
            raised_timeouts = raised;
            let reports = reports.map(|reports| {
                let problem = problem(&reports, &observer.members(), self.wait_stable);
                (reports, problem)
            });
            let timed_out = deadline.is_none_or(|deadline| Instant::now() >= deadline);
            if matches!(reports, Ok((_, None))) || !self.wait_stable || timed_out {
                break reports?;
            }
            observer.request_checkpoint().await;
            sleep(POLL_INTERVAL).await;
        };
        if let Some((_, message)) = &mut problem
            && let Some(cause) = observer.connection_problem().await
        {
            message.push_str(&format!("; {cause}"));
        }
        let code = if problem.is_some() { ExitCode::Unknown } else { ExitCode::Yes };
        let faulty = accused(&observer.lies(&reports).await);
        let names = home_names(&self.options.client.home).following(&observer.chain());
        Ok((StatusDocument::new(&observer.chain(), &names, &reports, &raised_timeouts, observer.seen_by(), faulty, problem), code))
    }
}

/// The error code and message if there is no quorum or, with `wait_stable`, no stable state.
fn problem(reports: &Reports, genesis: &Genesis, wait_stable: bool) -> Option<(&'static str, String)> {
    let reachable: Vec<&ReplicaReport> = reports.values().collect();
    let (quorum, voters) = (genesis.quorum(), reachable.iter().filter(|report| is_voting(report)).count());
    if voters < quorum {
        let message = match reachable.len() {
            found if found < quorum => format!("no quorum: {found} of {quorum} required replicas are reachable"),
            found => format!("no quorum: {voters} of the {found} reachable replicas vote, {quorum} are required"),
        };
        return Some(("NoQuorum", format!("{message}; run `pbft doctor` for a diagnosis")));
    }
    if !wait_stable {
        return None;
    }
    instability(&reachable).map(|reason| ("NotStable", reason))
}

fn show(document: &StatusDocument) {
    let StatusDocument { cluster_id, epoch, n, f, quorum, .. } = document;
    print_text(&format!("cluster {cluster_id}: n = {n}, f = {f}, a quorum is {quorum}, epoch {epoch}"));
    let header = ["replica", "role", "view", "executed", "stable", "state root", "peers up", "view changes", "evidence", "refused"];
    let is_faulty = |status: &ReplicaStatus| document.proven_faulty.iter().any(|id| id.0 == status.replica);
    print_table(&header, document.replicas.iter().map(|status| row(status, is_faulty(status))));
    for replica in document.replicas.iter().filter(|status| is_faulty(status)).map(label) {
        print_text(&format!("replica {replica} is proven to have lied: see `pbft evidence list`"));
    }
    for status in &document.replicas {
        if let Some(alarm) = status.report.as_ref().and_then(|report| report.details.as_ref()?.alarm.as_ref()) {
            print_text(&format!("replica {} stopped voting: {}", label(status), escape(alarm)));
        }
        if let Some(raised) = &status.raised_timeout {
            print_text(&format!("replica {} {raised}", label(status)));
        }
    }
    if let Some(replica) = document.seen_by {
        print_text(&seen_by_note(replica));
    }
    if let Some(error) = &document.error {
        print_stderr(&format!("pbft: {}", error.message));
    }
}

fn label(status: &ReplicaStatus) -> String {
    with_name(status.replica, status.organisation.as_deref())
}

fn row(status: &ReplicaStatus, is_faulty: bool) -> Vec<Cell> {
    let Some(report) = &status.report else {
        return vec![
            Cell::new(label(status)),
            Cell::new(if is_faulty { "unreachable, lied" } else { "unreachable" }).fg(Color::Red),
        ];
    };
    let role = match (report.role, report.active) {
        (role, _) if is_faulty => Cell::new(format!("{role}, lied")).fg(Color::Red),
        (role, _) if report.details.as_ref().is_some_and(|details| details.disk_full) => {
            Cell::new(format!("{role}, disk full")).fg(Color::Red)
        }
        (role @ ("halted" | NOT_VOTING), _) => Cell::new(role).fg(Color::Red),
        ("primary", true) => Cell::new("primary").fg(Color::Green),
        (role, true) => Cell::new(role),
        (role, false) => Cell::new(format!("{role}, changing view")).fg(Color::Yellow),
    };
    let mut cells = vec![
        Cell::new(label(status)),
        role,
        Cell::new(report.view),
        Cell::new(report.executed),
        Cell::new(report.stable_checkpoint),
        Cell::new(report.state_root.map(|root| root.short()).unwrap_or_default()),
    ];
    if let Some(details) = &report.details {
        let refused: Vec<String> = details.refused.iter().map(|(reason, count)| format!("{}: {count}", escape(reason))).collect();
        cells.extend([
            Cell::new(details.peers_up),
            Cell::new(details.view_changes),
            Cell::new(details.evidence),
            Cell::new(refused.join(", ")),
        ]);
    }
    cells
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_diagnosis::doctor::fixture::without;
    use pbft_diagnosis::doctor::observation::Observation;
    use pbft_message::ReplicaId;

    #[test]
    fn non_voting_replicas_do_not_count_towards_a_quorum() {
        let mut observed = without(&[2]);
        let problem = |observed: &Observation, wait_stable| problem(&observed.reports, &observed.genesis, wait_stable);
        assert_eq!(problem(&observed, true), None);
        observed.reports.get_mut(&ReplicaId(0)).unwrap().condition.silence = Some("learner".to_owned());
        for wait_stable in [false, true] {
            let (code, message) = problem(&observed, wait_stable).unwrap();
            assert_eq!(code, "NoQuorum");
            assert!(message.starts_with("no quorum: 2 of the 3 reachable replicas vote, 3 are required"), "{message}");
        }
    }
}
