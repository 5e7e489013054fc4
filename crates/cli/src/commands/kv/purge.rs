//! `pbft purge`: erases the deleted and replaced values of some keys, and says which copies are left (R39).

use super::{quote, require_data_access, store_failure};
use crate::commands::range_argument::{is_plain_name, parse_range};
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_kv::{Error, Purged, Store};
use pbft_message::{ReplicaId, SequenceNumber};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_text, print_warning};
use pbft_services::kv::{Interval, KeyRange, StoreError};
use serde::Serialize;

/// The copies that no command of a client can reach.
const NOT_COVERED: [&str; 4] = [
    "earlier backups, etcd snapshots and receipts",
    "a successor's file initial-state, data directories that were set aside, and free disk blocks",
    "whatever a faulty replica or a reader has kept",
    "the names of the keys, and the digests in the register",
];

/// Erase the deleted and replaced values of a key or a range of keys from the replicas.
///
/// Current values stay, so delete or overwrite a value first. These keys can then no longer be read or watched at earlier revisions,
/// but `pbft history` still shows who changed them. The exit code is 0 only once a checkpoint without the values is stable, so that no
/// new backup holds them. Each replica then removes them from its files. If the command is interrupted, repeat it.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft purge password --home net/client-0\n  pbft purge customers/42/ --prefix")]
pub struct Purge {
    /// The key. PREFIX/ with its final slash and START..END select a range, unless that text is itself a key. =KEY is always one key.
    key: String,
    /// Select all keys that begin with KEY.
    #[arg(long)]
    prefix: bool,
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
        let keys = match self.selected() {
            Ok(keys) => keys,
            Err(failure) => return self.client.format.fail(&failure),
        };
        let output = self.client.run(|cluster| self.purge(cluster, &keys));
        self.client.format.end(output.map(|report| (Output { ok: true, report }, ExitCode::Yes)), |output| {
            output.report.show(&format!("deleted or replaced value of {keys}"));
            if output.report.erased_versions == 0 {
                print_warning("the history had no value to erase. A current value stays: delete or overwrite it, then purge again");
            }
        })
    }

    /// Whether KEY is taken as it is, like that of `pbft delete`.
    fn names_one_key(&self) -> bool {
        !self.prefix && is_plain_name(&self.key)
    }

    fn selected(&self) -> Result<Interval, Failure> {
        if self.names_one_key() {
            return Ok(Interval::from(&KeyRange::key(self.key.as_str())));
        }
        let keys = parse_range(&self.key, self.prefix)?;
        // An unset shell variable in "$START..$END" must not erase the whole history.
        let is_unbounded = keys.end.is_none() || keys.start <= Interval::prefix("").start;
        if is_unbounded && !self.allow_empty_key {
            let message = format!("the range lacks a start or an end: to purge {keys}, give --allow-empty-key");
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        Ok(keys)
    }

    async fn purge(&self, cluster: Cluster, keys: &Interval) -> Result<PurgeReport, Failure> {
        require_data_access(&cluster.client)?;
        let store = Store::new(cluster.client);
        let name = quote(self.key.as_bytes());
        let is_explicit = self.prefix || self.key.starts_with('=');
        let is_key = !is_explicit && self.is_known_key(&store).await?;
        if is_key && !self.names_one_key() {
            let message = format!(
                "{name} is a key, but also stands for {keys}, so nothing was erased: put = before it for that key alone, \
                 or add --prefix for all keys that begin with it"
            );
            return Err(Failure::new(ExitCode::Usage, "Ambiguous", message));
        }
        let purged = store.purge(keys.clone().into_range()).await.map_err(|error| store_failure(&store, error))?;
        // The name may be misspelt, or be meant as a prefix. The purge has run anyway, because a compaction hides a key but leaves its values.
        if self.names_one_key() && !is_key && purged.versions == 0 {
            let message = format!(
                "the history shows no key {name}, and no other key was purged. For all keys that begin with it, add --prefix. \
                 If a compaction has hidden this key, its values are now erased; put = before it to skip this check"
            );
            return Err(Failure::new(ExitCode::No, "NotPurged", message));
        }
        Ok(purged.into())
    }

    /// Whether the store or its history has KEY. A client that may not read it cannot rule that out, so it must name a range as such.
    async fn is_known_key(&self, store: &Store) -> Result<bool, Failure> {
        match store.purged_history(self.key.as_str(), u64::MAX).await {
            Ok(history) => Ok(!history.page.versions.is_empty()),
            Err(error @ Error::Store(StoreError::Denied(_))) if !self.names_one_key() => {
                let mut failure = store_failure(store, error);
                failure.message.push_str(". The text could be a key, so nothing was erased: to purge a prefix, add --prefix");
                Err(failure)
            }
            Err(Error::Store(StoreError::Denied(_) | StoreError::Unsupported | StoreError::TooLarge { .. })) => Ok(false),
            Err(error) => Err(store_failure(store, error)),
        }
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
            print_text("every replica has reached it and is removing its older files, so no new backup holds one");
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
