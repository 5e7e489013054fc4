//! `pbft status`: collects a report from every replica and prints them as a table or as JSON.

mod document;

use comfy_table::{Cell, Color};
use document::{ReplicaStatus, StatusDocument};
use pbft_admin::ceremony::with_name;
use pbft_admin::diagnosis::observer::{NOT_VOTING, Observer};
use pbft_admin::diagnosis::status;
use pbft_admin::options::{ObserverOptions, home_names, observer_failure, seen_by_note};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_stderr, print_table, print_text};
use pbft_text::escape;
use std::collections::BTreeSet;
use std::time::Duration;

/// Show the status of every replica.
///
/// Each row is the replica's own report: role, view, last executed sequence number, stable checkpoint and its state root.
/// Primaries take turns, so the view rises under load. `view changes` counts only the views that ended for another reason.
/// `evidence` counts the proofs that it holds against any replica; they are verified, and a replica that lied is named.
/// `refused` counts its refusals by reason. With a replica's home, the other rows show what that replica last heard.
/// A note below the table names each replica that is not ready or has raised its timeout, and gives the reason.
/// If the service is a program, further notes give a call's time limit and the build that each replica runs.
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
        let status = status::collect(&observer, self.wait_stable).await.map_err(|error| observer_failure(&observer, error))?;
        let code = if status.problem.is_some() { ExitCode::Unknown } else { ExitCode::Yes };
        let names = home_names(&self.options.client.home).following(&observer.chain());
        Ok((StatusDocument::new(&observer.chain(), &names, status, observer.seen_by()), code))
    }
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
        let details = status.report.as_ref().and_then(|report| report.details.as_ref());
        if let Some(alarm) = details.and_then(|details| details.alarm.as_ref()) {
            print_text(&format!("replica {} stopped voting: {}", label(status), escape(alarm)));
        } else if let Some(reason) = details.and_then(|details| details.unready.as_ref()) {
            print_text(&format!("replica {} is not ready: {}", label(status), escape(reason)));
        }
        if let Some(raised) = &status.raised_timeout {
            print_text(&format!("replica {} {raised}", label(status)));
        }
    }
    let call_times = BTreeSet::from_iter(document.replicas.iter().filter_map(|status| status.program.as_ref()?.call_time_ms));
    for millis in call_times {
        print_text(&format!("a call may take {:?}", Duration::from_millis(millis)));
    }
    for version in BTreeSet::from_iter(document.replicas.iter().filter_map(|status| status.program.as_ref()?.state_version)) {
        print_text(&format!("the service runs at version {version}"));
    }
    for build in &document.builds {
        print_text(&format!("the program has {build}"));
    }
    if let Some(note) = document.rotation_note {
        print_text(note);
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
