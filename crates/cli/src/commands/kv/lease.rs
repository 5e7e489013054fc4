//! `pbft lease`: grants, renews, describes and revokes leases.

use super::connection::{StoreOptions, until_signal, with_store};
use super::stream::Lines;
use super::text::{KeyJson, lease_hex, parse_lease, word};
use pbft_kv::{Error, Lease, Loss, Store};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_text, print_warning};
use pbft_services::kv::{Command, LeaseId, LeaseInfo, MIN_TTL, ResponseBody, StoreError};
use serde_json::{Value, json};

/// Manage leases, which delete their keys unless they are renewed.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft lease grant --home net/client-0 60\
        \n  pbft put worker/1 alive --lease ID\
        \n  pbft lease keep-alive ID\
        \n  pbft lease ttl -o json ID --keys")]
pub struct LeaseCommand {
    #[command(subcommand)]
    command: LeaseSubcommand,
}

#[derive(clap::Subcommand)]
enum LeaseSubcommand {
    /// Create a lease, and print its ID.
    #[command(after_help = "Examples:\n  pbft lease grant --home net/client-0 60\n  pbft lease grant -o json 60")]
    Grant {
        #[arg(help = format!("The time to live in seconds; less than {MIN_TTL} becomes {MIN_TTL}"))]
        ttl: u64,
        #[command(flatten)]
        options: StoreOptions,
    },
    /// End a lease and delete its keys.
    #[command(after_help = "Examples:\n  pbft lease revoke --home net/client-0 ID\n  pbft lease revoke -o json ID")]
    Revoke(Target),
    /// Renew a lease until Ctrl-C, through outages too.
    #[command(after_help = "Examples:\n  pbft lease keep-alive --home net/client-0 ID\n  pbft lease keep-alive -o json ID --once")]
    #[command(mut_arg("receipt", |receipt| receipt.requires("once")))]
    KeepAlive {
        #[command(flatten)]
        target: Target,
        /// Renew once and exit.
        #[arg(long)]
        once: bool,
    },
    /// Show the time that a lease has left.
    ///
    /// The exit code is 1 if the lease does not exist.
    #[command(
        visible_alias = "timetolive",
        after_help = "Examples:\n  pbft lease ttl --home net/client-0 ID\n  pbft lease ttl -o json ID --keys"
    )]
    Ttl {
        #[command(flatten)]
        target: Target,
        /// Also list its keys.
        #[arg(long)]
        keys: bool,
    },
    /// List all leases.
    #[command(after_help = "Examples:\n  pbft lease list --home net/client-0\n  pbft lease list -o json")]
    List {
        #[command(flatten)]
        options: StoreOptions,
    },
}

#[derive(clap::Args)]
struct Target {
    /// The lease's ID, in hexadecimal.
    #[arg(value_parser = parse_lease)]
    id: LeaseId,
    #[command(flatten)]
    options: StoreOptions,
}

/// A result in both output formats.
struct Report {
    json: Value,
    text: String,
}

impl LeaseCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            LeaseSubcommand::Grant { ttl, options } => report(&options, async |store| grant(store, ttl).await),
            LeaseSubcommand::Revoke(Target { id, options }) => report(&options, async |store| revoke(store, id).await),
            LeaseSubcommand::KeepAlive { target: Target { id, options }, once: true } => {
                report(&options, async |store| Ok(renewal(id, store.renew(id).await?.0.granted_ttl)))
            }
            LeaseSubcommand::KeepAlive { target: Target { id, options }, once: false } => {
                until_signal(&options.client, async |store| keep_alive(store, id, options.client.format).await)
            }
            LeaseSubcommand::Ttl { target: Target { id, options }, keys } => {
                let found = with_store(&options, async |store| store.time_to_live(id, keys).await);
                let found = found.map(|(lease, revision)| description(&lease, revision, keys));
                print(options.client.format, found.map_err(missing_lease_as_answer))
            }
            LeaseSubcommand::List { options } => report(&options, list),
        }
    }
}

fn report(options: &StoreOptions, work: impl AsyncFnOnce(&Store) -> Result<Report, Error>) -> ExitCode {
    print(options.client.format, with_store(options, work))
}

fn print(format: Format, result: Result<Report, Failure>) -> ExitCode {
    match result {
        Ok(Report { json, text }) => format.end(Ok((json, ExitCode::Yes)), |_| print_text(&text)),
        Err(failure) => format.fail(&failure),
    }
}

/// Reports a missing lease with exit code 1, as `get` does for a missing key.
fn missing_lease_as_answer(failure: Failure) -> Failure {
    if failure.code == StoreError::LeaseNotFound.name() { Failure { exit: ExitCode::No, ..failure } } else { failure }
}

// The text of the reports is that of etcdctl, because scripts take the ID from it.

async fn grant(store: &Store, ttl: u64) -> Result<Report, Error> {
    let (lease, revision) = store.grant(0, ttl).await?;
    let (id, ttl) = (lease_hex(lease.id), lease.granted_ttl);
    let json = json!({ "ok": true, "lease": id, "ttl": ttl, "revision": revision });
    Ok(Report { json, text: format!("lease {id} granted with TTL({ttl}s)") })
}

async fn revoke(store: &Store, id: LeaseId) -> Result<Report, Error> {
    let (revision, id) = (store.execute(&Command::Revoke { id }).await?.revision, lease_hex(id));
    Ok(Report { json: json!({ "ok": true, "lease": id, "revision": revision }), text: format!("lease {id} revoked") })
}

fn renewal(id: LeaseId, ttl: u64) -> Report {
    let id = lease_hex(id);
    Report { json: json!({ "ok": true, "lease": id, "ttl": ttl }), text: format!("lease {id} keepalived with TTL({ttl})") }
}

fn description(lease: &LeaseInfo, revision: u64, with_keys: bool) -> Report {
    let (id, LeaseInfo { granted_ttl, ttl, .. }) = (lease_hex(lease.id), lease);
    let mut json = json!({ "ok": true, "lease": id, "ttl": ttl, "granted_ttl": granted_ttl, "revision": revision });
    let mut text = format!("lease {id} granted with TTL({granted_ttl}s), remaining({ttl}s)");
    if let (true, Some(fields)) = (with_keys, json.as_object_mut()) {
        fields.insert("keys".to_owned(), lease.keys.iter().map(|key| json!(KeyJson::from(&**key))).collect());
        let keys: Vec<String> = lease.keys.iter().map(|key| word(key)).collect();
        text.push_str(&format!(", attached keys([{}])", keys.join(" ")));
    }
    Report { json, text }
}

async fn list(store: &Store) -> Result<Report, Error> {
    let response = store.execute(&Command::Leases).await?;
    let ResponseBody::Leases(ids) = response.body else { return Err(Error::UnexpectedResult) };
    let ids: Vec<String> = ids.into_iter().map(lease_hex).collect();
    let text = [&[format!("found {} leases", ids.len())], ids.as_slice()].concat().join("\n");
    Ok(Report { json: json!({ "ok": true, "leases": ids, "revision": response.revision }), text })
}

async fn keep_alive(store: &Store, id: LeaseId, format: Format) -> Result<(), Error> {
    let lease = Lease::resume(store, id).await?;
    let Report { json, text } = renewal(id, lease.ttl());
    loop {
        let mut lines = Lines::new();
        match format {
            Format::Json => lines.json(&json),
            Format::Table => lines.text(&text),
        }
        if !lines.send().await {
            return Ok(());
        }
        tokio::select! {
            biased;
            renewed = lease.renewed() => renewed?,
            loss = lease.lost() => {
                if loss == Loss::Unconfirmed {
                    print_warning(&format!("{loss}, so it may expire; still trying"));
                }
                lease.renewed().await?;
            }
        }
    }
}
