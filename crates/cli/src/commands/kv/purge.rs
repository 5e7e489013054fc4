//! `pbft purge`: erases the deleted and replaced values of some keys, and says which copies are left (R39).

use super::errors::usage;
use super::keys::Keys;
use super::{quote, require_data_access, store_failure};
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
/// The keys are selected as for `pbft delete`, except that a final slash implies --prefix, unless that text is itself a key.
///
/// Current values stay, so delete or overwrite a value first. These keys can then no longer be read or watched at earlier revisions,
/// but `pbft history` still shows who changed them. The exit code is 0 only once a checkpoint without the values is stable, so that no
/// new backup holds them. Each replica then removes them from its files. If the command is interrupted, repeat it.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft purge password --home net/client-0\n  pbft purge customers/42/ --prefix")]
pub struct Purge {
    #[command(flatten)]
    keys: Keys,
    /// Take KEY as one key, even if it ends with a slash or the history does not show it.
    #[arg(long, conflicts_with_all = ["end", "prefix", "from_key"])]
    exact: bool,
    /// Accept an empty KEY or END. With --prefix or --from-key, an empty KEY purges every key.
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

    /// KEY, unless an option says how it is meant.
    fn unqualified_key(&self) -> Option<&str> {
        self.keys.lone_text().filter(|_| !self.exact)
    }

    fn implied_prefix(&self) -> Option<&str> {
        self.unqualified_key().filter(|key| key.ends_with('/'))
    }

    fn selected(&self) -> Result<Interval, Failure> {
        // An unset shell variable must not erase the whole history.
        if self.keys.has_empty_bound() && !self.allow_empty_key {
            return Err(usage(
                "KEY or END is empty, so nothing was erased: check your shell variables. To purge every key, write \
                 \"\" --prefix --allow-empty-key",
            ));
        }
        let range = match self.implied_prefix() {
            Some(prefix) => KeyRange::prefix(prefix),
            None => self.keys.range()?,
        };
        let keys = Interval::from(&range);
        if keys.is_empty() {
            return Err(usage("these arguments select no key: KEY must not be empty, and END must be above it"));
        }
        Ok(keys)
    }

    async fn purge(&self, cluster: Cluster, keys: &Interval) -> Result<PurgeReport, Failure> {
        require_data_access(&cluster.client)?;
        let store = Store::new(cluster.client);
        let mut unknown_key = None;
        if let Some(prefix) = self.implied_prefix() {
            require_no_such_key(&store, prefix).await?;
        } else if let Some(key) = self.unqualified_key()
            && !is_known_key(&store, key).await.unwrap_or(false)
        {
            unknown_key = Some(quote(key.as_bytes()));
        }
        let purged = store.purge(keys.clone().into_range()).await.map_err(|error| store_failure(&store, error))?;
        // The name may be misspelt, or be meant as a range. The purge has run anyway, because a compaction hides a key but leaves its values.
        if let Some(name) = unknown_key.filter(|_| purged.versions == 0) {
            let message = format!(
                "the history shows no key {name}, and no other key was purged. For all keys that begin with it, add --prefix; for a \
                 range, give KEY END. If a compaction has hidden this key, its values are now erased; --exact skips this check"
            );
            return Err(Failure::new(ExitCode::No, "NotPurged", message));
        }
        Ok(purged.into())
    }
}

/// Fails if `pbft delete` could have taken this prefix for one key. A client that may not read that key cannot rule it out.
async fn require_no_such_key(store: &Store, prefix: &str) -> Result<(), Failure> {
    let advice = "so nothing was erased: add --prefix for all keys that begin with it, or --exact for that key alone";
    let name = quote(prefix.as_bytes());
    match is_known_key(store, prefix).await {
        Ok(false) => Ok(()),
        Ok(true) => Err(Failure::new(ExitCode::Usage, "Ambiguous", format!("{name} is both a key and a prefix, {advice}"))),
        Err(error @ Error::Store(StoreError::Denied(_))) => {
            let denial = store_failure(store, error);
            Err(Failure { message: format!("{denial}. {name} could be a key, {advice}"), ..denial })
        }
        Err(error) => Err(store_failure(store, error)),
    }
}

/// Whether the store or its history has this key. The purge itself explains a store that is too old, or a key that is too long.
async fn is_known_key(store: &Store, key: &str) -> Result<bool, Error> {
    match store.purged_history(key, u64::MAX).await {
        Ok(history) => Ok(!history.page.versions.is_empty()),
        Err(Error::Store(StoreError::Unsupported | StoreError::TooLarge { .. })) => Ok(false),
        Err(error) => Err(error),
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
