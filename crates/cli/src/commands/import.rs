//! `pbft import`: copies the keys of a running etcd, or of its snapshot, into the store.

use super::kv::{require_data_access, store_failure};
use pbft_files::size;
use pbft_gateway::import::{ImportError, SourceConfig, Summary, import, import_snapshot};
use pbft_gateway_program::DEFAULT_ADDRESS;
use pbft_kv::Store;
use pbft_node::ExitCode;
use pbft_toolkit::client_home::{ClientOptions, Cluster};
use pbft_toolkit::failure::Failure;
use pbft_toolkit::output::{print_text, print_warning};
use pbft_toolkit::progress::Progress;
use serde::Serialize;
use std::io::ErrorKind;
use std::path::PathBuf;

/// Copy the keys of a running etcd, or of its snapshot, into the store.
///
/// All keys are read at one etcd revision, so stop etcd's writers first: later changes are not copied. In an empty store, the keys
/// keep their revisions and versions, and repeating an interrupted import resumes it. In any other store they get new ones.
/// Leases keep their ids and their granted time to live. The history is not copied.
///
/// Roles, permissions and users are copied to the client's account, if etcd lets the given user list them. Passwords are not.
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
    #[arg(long)]
    overwrite: bool,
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
        let prefix = self.prefix.as_deref().unwrap_or_default().as_bytes();
        let result = match &self.snapshot {
            Some(file) => import_snapshot(file, &store, prefix, self.overwrite, report).await,
            None => import(&source, &store, prefix, self.overwrite, report).await,
        };
        progress.end();
        warn_of_wider_access(result.as_ref().unwrap_or(&last));
        result.map_err(|error| {
            let mut failure = failure(&store, error);
            if last.keys > 0 {
                let remedy = if last.keeps_revisions { "to resume it" } else { "with --overwrite" };
                failure.message.push_str(&format!("; {} keys were copied and stay: repeat the import {remedy}", last.keys));
            }
            failure
        })
    }
}

fn warn_of_wider_access(summary: &Summary) {
    if summary.drops_logins {
        print_warning(
            "etcd has users, but authentication is disabled here: anyone who reaches a gateway can read and delete the copied keys \
             without a password, until you run etcdctl auth enable",
        );
    }
    if summary.extended_grants > 0 {
        print_warning(&format!(
            "{} roles and users existed already, and now also have the rights of their namesakes in etcd",
            summary.extended_grants
        ));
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
        _ => Failure::configuration(error),
    }
}

fn show(Output { summary, .. }: &Output) {
    let Summary { keys, leases, source_revision, revision, .. } = summary;
    if summary.skipped_users {
        print_text("roles and users were not copied: that needs etcd's role root, and store version 3");
    }
    if summary.roles > 0 || summary.users > 0 {
        let Summary { roles, users, .. } = summary;
        print_text(&format!(
            "copied roles {roles}, users {users}; set their passwords with etcdctl user passwd, then run etcdctl auth enable"
        ));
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
    if summary.missed_revisions > 0 {
        print_text(&format!(
            "warning: revisions that etcd made during the import, which were not copied: {}",
            summary.missed_revisions
        ));
    }
    let consequence = if summary.keeps_revisions {
        "the keys have kept their revisions"
    } else {
        "etcd's revisions are not valid here, so restart the applications"
    };
    print_text(&format!("the store is at revision {revision}; {consequence}"));
}
