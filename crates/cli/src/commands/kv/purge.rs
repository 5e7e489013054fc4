//! `pbft purge`: erases the deleted and replaced values of some keys, and says which copies are left (R39).

use super::{require_data_access, store_failure};
use crate::commands::account::parse_range;
use pbft_command::client_home::{ClientOptions, Cluster};
use pbft_command::failure::Failure;
use pbft_command::output::print_text;
use pbft_kv::{Purged, Store};
use pbft_message::{ReplicaId, SequenceNumber};
use pbft_process::ExitCode;
use pbft_services::kv::Interval;
use serde::Serialize;

/// The copies that no command of a client can reach.
const NOT_COVERED: [&str; 4] = [
    "earlier backups, etcd snapshots and receipts",
    "each replica's journal and older files, until it replaces them",
    "whatever a faulty replica or a reader has kept",
    "the names of the keys, and the digests in the register",
];

/// Erase the deleted and replaced values of some keys from the replicas' state.
///
/// Current values stay, so delete or overwrite a value first. These keys can then no longer be read or watched at earlier revisions,
/// but `pbft history` still shows who changed them. The exit code is 0 only once a checkpoint without the values is stable, so that no
/// new backup holds them. If the command is interrupted, repeat it.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft purge customers/42/ --home net/client-0\n  pbft purge =password")]
pub struct Purge {
    /// A prefix, =KEY for one key, or START..END.
    #[arg(value_parser = parse_range)]
    range: Interval,
    /// Allow a range without a start or an end, such as .. for all keys.
    #[arg(long)]
    allow_empty_key: bool,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    #[serde(flatten)]
    report: PurgeReport,
}

/// The copies that a purge has covered, and those that it has not.
#[derive(Serialize)]
pub struct PurgeReport {
    erased_versions: u64,
    checkpoint: SequenceNumber,
    unconfirmed_replicas: Vec<ReplicaId>,
    not_covered: [&'static str; 4],
}

impl Purge {
    pub fn run(self) -> ExitCode {
        // An unset shell variable in "$START..$END" must not erase the whole history.
        let is_unbounded = self.range.end.is_none() || self.range.start <= Interval::prefix("").start;
        if is_unbounded && !self.allow_empty_key {
            let message = format!("the range lacks a start or an end: to purge {}, give --allow-empty-key", self.range);
            return self.client.format.fail(&Failure::new(ExitCode::Usage, "Usage", message));
        }
        let output = self.client.run(|cluster| self.purge(cluster));
        self.client.format.end(output.map(|report| (Output { ok: true, report }, ExitCode::Yes)), |output| {
            output.report.show(&format!("deleted or replaced value of {}", self.range));
        })
    }

    async fn purge(&self, cluster: Cluster) -> Result<PurgeReport, Failure> {
        require_data_access(&cluster.client)?;
        let store = Store::new(cluster.client);
        let purged = store.purge(self.range.clone().into_range()).await;
        purged.map(PurgeReport::from).map_err(|error| store_failure(&store, error))
    }
}

impl From<Purged> for PurgeReport {
    fn from(Purged { versions, checkpoint, unconfirmed, .. }: Purged) -> Self {
        Self { erased_versions: versions, checkpoint, unconfirmed_replicas: unconfirmed, not_covered: NOT_COVERED }
    }
}

impl PurgeReport {
    /// `subject` names one of the erased values.
    pub fn show(&self, subject: &str) {
        print_text(&format!("erased {} value(s) from the history", self.erased_versions));
        print_text(&format!("the stable checkpoint {} holds no {subject}", self.checkpoint));
        if self.unconfirmed_replicas.is_empty() {
            print_text("every replica has reached it, so no current state and no new backup holds one");
        }
        for replica in &self.unconfirmed_replicas {
            print_text(&format!("replica {replica} has not confirmed it, and holds the old values until it has caught up"));
        }
        print_text("not covered:");
        for copy in self.not_covered {
            print_text(&format!("  {copy}"));
        }
    }
}
