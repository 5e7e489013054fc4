//! `pbft import`: copies the keys of a running etcd, or of its snapshot, into the store.

use super::kv::{require_data_access, store_failure};
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_gateway::import::{CopyError, ImportError, ImportOptions, SourceConfig, Summary, import, import_snapshot};
use pbft_gateway::program::DEFAULT_ADDRESS;
use pbft_kv::Store;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_text;
use pbft_os::command::progress::Progress;
use pbft_services::kv::StoreError;
use pbft_text::size;
use serde::Serialize;
use std::io::ErrorKind;
use std::path::PathBuf;

/// Copy the keys of a running etcd, or of its snapshot, into the store.
///
/// All keys are read at one etcd revision, so stop etcd's writers first: the import fails if they change the keys. In an empty
/// store, the keys keep their revisions and versions, and repeating an interrupted import resumes it. Elsewhere they get new ones.
/// Leases keep their ids and their granted time to live. The history is not copied.
///
/// Roles, permissions and users are copied to the client's account, if etcd lets the given user list them. Passwords are not.
///
/// Nothing is copied unless this cluster protects the keys as their source did, with passwords, guards, seals and accounts.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft import --home net/client-0 --endpoints 127.0.0.1:2379\n  \
                        pbft import --home net/client-0 --snapshot etcd.db\n  \
                        pbft import --endpoints https://etcd-1:2379 --cacert ca.crt --cert client.crt --key client.key \\\n    \
                        --prefix /registry/")]
pub struct Import {
    /// etcd's client URLs, separated by commas.
    #[arg(long, env = "ETCDCTL_ENDPOINTS", value_name = "URLS", value_delimiter = ',', default_value = DEFAULT_ADDRESS)]
    endpoints: Vec<String>,
    /// Read this file from `etcdctl snapshot save` instead of the endpoints.
    #[arg(long, value_name = "FILE")]
    snapshot: Option<PathBuf>,
    /// Copy only the keys with this prefix.
    #[arg(long)]
    prefix: Option<String>,
    /// Import even if the store has keys under the prefix. Those that etcd has too are replaced; the others stay.
    /// Existing roles and users gain the rights of their namesakes in etcd.
    #[arg(long)]
    overwrite: bool,
    /// Copy the keys although this cluster lacks the passwords, guards, seals or accounts that protected them.
    #[arg(long)]
    drop_protection: bool,
    /// Copy guarded keys although that loses their authors, and the register's joint writes.
    #[arg(long)]
    without_register: bool,
    /// Use TLS, and verify etcd's certificate with these authorities (PEM).
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// The client certificate for etcd (PEM).
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE", requires_all = ["key", "cacert"])]
    cert: Option<PathBuf>,
    /// The client certificate's private key (PEM).
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// An etcd user. The environment variable keeps the password out of the process list.
    #[arg(long, env = "ETCDCTL_USER", hide_env_values = true, value_name = "NAME:PASSWORD", value_parser = parse_user)]
    user: Option<(String, String)>,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    #[serde(flatten)]
    summary: Summary,
}

impl Import {
    pub fn run(self) -> ExitCode {
        let result = self.client.run(|cluster| self.copy(cluster));
        self.client.format.end(result.map(|summary| (Output { ok: true, summary }, ExitCode::Yes)), show)
    }

    async fn copy(&self, cluster: Cluster) -> Result<Summary, Failure> {
        require_data_access(&cluster.client)?;
        let source = SourceConfig {
            endpoints: self.endpoints.clone(),
            authorities: self.cacert.clone(),
            identity: self.cert.clone().zip(self.key.clone()),
            user: self.user.clone(),
            timeout: cluster.timeout,
        };
        let (store, progress, mut last) = (Store::new(cluster.client), Progress::new(), Summary::default());
        let report = |summary: &Summary| {
            last = *summary;
            progress.set_message(format!("copied {} of {} keys", summary.keys, summary.source_keys));
        };
        let options = ImportOptions {
            prefix: self.prefix.clone().unwrap_or_default().into(),
            overwrite: self.overwrite,
            drop_protection: self.drop_protection,
            without_register: self.without_register,
        };
        let result = match &self.snapshot {
            Some(file) => import_snapshot(file, &store, &options, report).await,
            None => import(&source, &store, &options, report).await,
        };
        progress.end();
        result.map_err(|error| {
            let remedy = remedy_for_copied_keys(&error, last.keeps_revisions);
            let mut failure = failure(&store, error);
            if last.keys > 0
                && let Some(remedy) = remedy
            {
                failure.message.push_str(&format!("; {} keys were copied and stay: {remedy}", last.keys));
            }
            failure
        })
    }
}

/// The way to finish an import that has failed after it copied some keys, unless the error names its own.
const fn remedy_for_copied_keys(error: &ImportError, keeps_revisions: bool) -> Option<&'static str> {
    match error {
        ImportError::SourceChanged | ImportError::Protection(_) => None,
        // Another write has ended the import, which therefore cannot be resumed.
        ImportError::Store(pbft_kv::Error::Store(StoreError::NotEmpty)) => {
            Some("delete all keys and repeat the import, or repeat it with --overwrite, which gives new revisions")
        }
        _ if keeps_revisions => Some("repeat the import to resume it"),
        _ => Some("repeat the import with --overwrite"),
    }
}

fn parse_user(text: &str) -> Result<(String, String), &'static str> {
    text.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned())).ok_or("write NAME:PASSWORD")
}

fn failure(store: &Store, error: ImportError) -> Failure {
    match error {
        ImportError::Store(error) => store_failure(store, error),
        ImportError::Endpoint(_) => Failure::new(ExitCode::Usage, "Usage", error),
        ImportError::Source(_) => Failure::new(ExitCode::Io, "Etcd", error),
        ImportError::KeyTooLong { .. } | ImportError::ValueTooLarge { .. } => Failure::new(ExitCode::Refused, "TooLarge", error),
        ImportError::NotEmpty(_) => {
            Failure::new(ExitCode::Refused, "NotEmpty", format!("{error}: give --overwrite, or choose another --prefix"))
        }
        ImportError::Snapshot { ref source, .. } if source.kind() != ErrorKind::InvalidData => {
            Failure::new(ExitCode::Io, "Etcd", error)
        }
        ImportError::OutsideRights => Failure::new(
            ExitCode::Refused,
            "PermissionDenied",
            format!("{error}: give --prefix; `pbft account show` lists its ranges"),
        ),
        ImportError::NotAllowed => {
            let remedy = "have the operators run `pbft account grant NAME --compact`, or give --overwrite to accept new revisions";
            Failure::new(ExitCode::Refused, "PermissionDenied", format!("{error}: {remedy}"))
        }
        ImportError::GuardedRevisions => {
            Failure::new(ExitCode::Refused, "PermissionDenied", format!("{error}: give --overwrite to accept new revisions"))
        }
        ImportError::Namesake(_) => Failure::new(
            ExitCode::Refused,
            "NotEmpty",
            format!("{error}: delete it, or give --overwrite to add etcd's rights to it"),
        ),
        ImportError::WouldLoseRecords => {
            let remedy = "use pbft recover, which keeps them, or give --without-register. Nothing was copied";
            Failure::new(ExitCode::Refused, "WouldLoseRecords", format!("{error}: {remedy}"))
        }
        ImportError::UnknownProtection => Failure::new(
            ExitCode::Refused,
            "WouldLoseProtection",
            format!("{error}: copy from an upgraded gateway, or give --drop-protection"),
        ),
        ImportError::SourceChanged => Failure::new(ExitCode::No, "SourceChanged", error),
        ImportError::Protection(error) => copy_failure(error),
        _ => Failure::configuration(error),
    }
}

pub(super) fn copy_failure(error: CopyError) -> Failure {
    match error {
        CopyError::Unprotected(_) => Failure::new(ExitCode::Refused, "WouldLoseProtection", error),
        CopyError::GuardClosed(_) | CopyError::GuardedValue(_) => Failure::new(ExitCode::Refused, "PermissionDenied", error),
        CopyError::GuardOpen(_) => Failure::new(ExitCode::No, "GuardOpen", error),
    }
}

fn show(Output { summary, .. }: &Output) {
    let Summary { keys, leases, source_revision, revision, .. } = summary;
    if summary.skipped_users {
        print_text("roles and users were not copied: that needs etcd's role root, and store version 3");
    }
    if summary.roles > 0 || summary.users > 0 {
        let Summary { roles, users, .. } = summary;
        print_text(&format!("copied roles {roles}, users {users}; set the passwords of new users with etcdctl user passwd"));
    }
    if summary.extended_grants > 0 {
        print_text(&format!("roles and users that were there before, now also with etcd's rights: {}", summary.extended_grants));
    }
    if summary.source_keys == 0 {
        return print_text("no key was copied: etcd has none, or none under --prefix");
    }
    let bytes = size::display(summary.bytes);
    print_text(&format!("copied from etcd's revision {source_revision}: keys {keys} ({bytes}), new leases {leases}"));
    if summary.expired_keys > 0 {
        print_text(&format!("keys left out because their lease has expired: {}", summary.expired_keys));
    }
    if summary.existing_keys > 0 {
        print_text(&format!("keys that were there before, now replaced if etcd has them too: {}", summary.existing_keys));
    }
    if summary.is_resumed {
        print_text(&format!("keys that an interrupted import had copied already: {}", summary.unchanged_keys));
    }
    let consequence = if summary.keeps_revisions {
        "the keys have kept their revisions"
    } else {
        "etcd's revisions are not valid here, so restart the applications"
    };
    print_text(&format!("the store is at revision {revision}; {consequence}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_that_another_write_has_ended_is_not_offered_for_resuming() {
        let remedy = |error| remedy_for_copied_keys(&ImportError::Store(pbft_kv::Error::Store(error)), true).unwrap();
        assert!(remedy(StoreError::NotEmpty).starts_with("delete all keys and repeat the import"));
        assert_eq!(remedy(StoreError::Unsupported), "repeat the import to resume it");
    }
}
