//! `pbft client add|name|revoke|rotate|list`: operator commands that manage the cluster's clients (R8).

use super::key;
use crate::outcome::report;
use crate::propose::route;
use crate::public_keys::KeysFile;
use crate::session::{change_failure, with_session};
use clap::{Subcommand, ValueEnum};
use pbft_admin::ceremony::{Names, with_name};
use pbft_admin::changes::{
    ClientSelector, ClusterError, ListedClient, MIN_KEY_DIGITS, MadeBy, Outcome, Session, membership_error_name, parse_client_name,
    role_name,
};
use pbft_admin::options::home_names;
use pbft_client::command::client_home::ClientOptions;
use pbft_crypto::PublicKey;
use pbft_message::{ClientEntry, ClientId, ClientRole, MAX_NAME_BYTES, MembershipOperation, MembershipResult};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_table, print_text};
use pbft_text::escape;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Add, name, revoke and list clients, and rotate their keys (operators only).
///
/// If changes need several operators, so does adding or re-keying a client: give --post. One operator's revocation is then only a
/// suspension. A store with accounts uses `pbft account` instead.
#[derive(clap::Args)]
pub struct ClientCommand {
    #[command(subcommand)]
    command: ClientSubcommand,
}

#[derive(Subcommand)]
enum ClientSubcommand {
    Add(Add),
    Name(Name),
    Revoke(Revoke),
    Rotate(Rotate),
    List(List),
}

/// The options that turn a command into a proposal.
#[derive(clap::Args)]
struct Approvals {
    /// Approve the change with this operator's key, and post it for the other operators to approve; see `pbft proposal`.
    #[arg(long, conflicts_with = "proposal")]
    post: bool,
    /// Only write the proposal, to this file. If that holds an unsigned one, the change is added to it.
    #[arg(long, value_name = "FILE")]
    proposal: Option<PathBuf>,
}

/// Authorise a new client, or readmit a suspended one.
///
/// The change takes effect at all replicas, starting with the next request.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft keygen --output new > new.toml\
        \n  pbft client add new.toml --home net/operator\
        \n  pbft client add --role read new.toml --home net/operator\
        \n  pbft client add shop.card --post --home alpha/operator")]
struct Add {
    /// The client's card, or its public keys as printed by `pbft keygen` or `pbft key show`; `-` is standard input.
    keys: PathBuf,
    /// The client's permissions: read (read only) or write (read and write).
    #[arg(long, value_enum, default_value = "write")]
    role: RoleName,
    /// A name for the client, as `pbft client name` sets it.
    #[arg(long, value_parser = parse_client_name, conflicts_with_all = ["post", "proposal"])]
    name: Option<String>,
    #[command(flatten)]
    approvals: Approvals,
    #[command(flatten)]
    client: ClientOptions,
}

/// Give a client or operator a name, or change it. `pbft client list` shows it, and `pbft client revoke` accepts it.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft client name SIGNING-KEY shop --home net/operator")]
struct Name {
    #[arg(help = format!("The client's signing key, a unique prefix of at least {MIN_KEY_DIGITS} digits, or its present name"))]
    signing_key: ClientSelector,
    #[arg(help = format!("Up to {MAX_NAME_BYTES} ASCII letters, digits and characters from -_.@"))]
    #[arg(value_parser = parse_client_name)]
    name: String,
    #[command(flatten)]
    client: ClientOptions,
}

/// Revoke a client.
///
/// The change takes effect starting with the next request. If changes need several operators, one operator only suspends the client.
/// Together they can then readmit it with `pbft client add --post`, or revoke it for good with --post.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft client revoke SIGNING-KEY --home net/operator")]
struct Revoke {
    #[arg(help = format!(
        "The client's signing key as shown by `pbft client list`, a unique prefix of at least {MIN_KEY_DIGITS} digits, or \
         its name"
    ))]
    signing_key: ClientSelector,
    #[command(flatten)]
    approvals: Approvals,
    #[command(flatten)]
    client: ClientOptions,
}

/// Replace the transport key of a client, or this operator's own.
///
/// The change takes effect starting with the next request. Connections that use the old key are closed.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft client rotate new.toml --home net/operator")]
struct Rotate {
    /// File with the signing key and the new public transport key, as printed by `pbft key rotate-transport`.
    keys: PathBuf,
    #[command(flatten)]
    approvals: Approvals,
    #[command(flatten)]
    client: ClientOptions,
}

/// List the clients, suspended and revoked ones included.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft client list --home net/operator")]
struct List {
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Clone, Copy, ValueEnum)]
enum RoleName {
    Read,
    Write,
}

#[derive(Serialize)]
struct Done {
    ok: bool,
    client: ClientId,
    /// Whether an earlier command had the effect.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    already_done: bool,
    /// Whether the operators can undo a revocation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    suspended: bool,
}

impl Done {
    const fn new(client: ClientId) -> (Self, ExitCode) {
        (Self { ok: true, client, already_done: false, suspended: false }, ExitCode::Yes)
    }
}

#[derive(Serialize)]
struct Listed {
    ok: bool,
    clients: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    client: ClientId,
    /// read, write, operator or revoked.
    role: &'static str,
    /// Whether the operators can readmit this revoked client.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    suspended: bool,
    transport_key: Option<PublicKey>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The organisation whose card lists the signing key.
    #[serde(skip_serializing_if = "Option::is_none")]
    organisation: Option<String>,
}

impl ClientCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            ClientSubcommand::Add(add) if add.approvals.is_proposal() => report(add.propose(), &add.client),
            ClientSubcommand::Revoke(revoke) if revoke.approvals.is_proposal() => report(revoke.propose(), &revoke.client),
            ClientSubcommand::Rotate(rotate) if rotate.approvals.is_proposal() => report(rotate.propose(), &rotate.client),
            ClientSubcommand::Add(add) => {
                let shown = |done: &Done| print_text(&format!("client {} is authorised", done.client));
                add.client.format.end(add.add(), shown)
            }
            ClientSubcommand::Name(Name { signing_key, name, client: options }) => {
                let named = with_session(&options, home_names(&options.home), async |session| {
                    session.name_client(&signing_key, &name).await
                });
                let shown = |done: &Done| print_text(&format!("client {} is named {name}", done.client));
                options.format.end(named.map(Done::new), shown)
            }
            ClientSubcommand::Revoke(revoke) => revoke.client.format.end(revoke.revoke(), show_revoked),
            ClientSubcommand::Rotate(rotate) => {
                let shown = |done: &Done| {
                    print_text(&format!(
                        "{}client {} has a new transport key; run `pbft key rotate-transport --finish` on that client to use it",
                        if done.already_done { "already done: " } else { "" },
                        done.client
                    ))
                };
                rotate.client.format.end(rotate.rotate(), shown)
            }
            ClientSubcommand::List(list) => list.client.format.end(list.list(), show),
        }
    }
}

impl Approvals {
    const fn is_proposal(&self) -> bool {
        self.post || self.proposal.is_some()
    }

    fn propose(
        &self,
        options: &ClientOptions,
        operation: impl AsyncFnOnce(&Session) -> Result<MembershipOperation, ClusterError>,
    ) -> Result<Outcome, Failure> {
        let route = route(self.post, self.proposal.as_deref());
        with_session(options, home_names(&options.home), async |session| {
            session.propose_client(operation(session).await?, &route).await
        })
    }
}

impl Add {
    const fn role(&self) -> ClientRole {
        match self.role {
            RoleName::Read => ClientRole::Read,
            RoleName::Write => ClientRole::Write,
        }
    }

    fn propose(&self) -> Result<Outcome, Failure> {
        let operation = MembershipOperation::Add { client: read_entry(&self.keys)?, role: self.role() };
        self.approvals.propose(&self.client, async |_| Ok(operation))
    }

    fn add(&self) -> Result<(Done, ExitCode), Failure> {
        let entry = read_entry(&self.keys)?;
        let role = self.role();
        with_session(&self.client, Names::default(), async |session| session.add_client(&entry, role, self.name.as_deref()).await)?;
        Ok(Done::new(entry.signing_key))
    }
}

impl Revoke {
    fn propose(&self) -> Result<Outcome, Failure> {
        self.approvals.propose(&self.client, async |session| {
            let client = session.find_client(&self.signing_key).await?;
            Ok(MembershipOperation::Revoke { client })
        })
    }

    fn revoke(&self) -> Result<(Done, ExitCode), Failure> {
        with_session(&self.client, home_names(&self.client.home), async |session| {
            let client = session.find_client(&self.signing_key).await?;
            let suspended = session.revoke_client(client).await?;
            Ok((Done { ok: true, client, already_done: false, suspended }, ExitCode::Yes))
        })
    }
}

impl Rotate {
    fn propose(&self) -> Result<Outcome, Failure> {
        let operation = MembershipOperation::Rotate { client: read_entry(&self.keys)? };
        self.approvals.propose(&self.client, async |_| Ok(operation))
    }

    fn rotate(&self) -> Result<(Done, ExitCode), Failure> {
        let entry = read_entry(&self.keys)?;
        let rotation = with_session(&self.client, Names::default(), async |session| {
            let rotation = session.rotate_client(&entry).await;
            Ok(rotation.map_err(|error| change_failure(&session.client, error)))
        })?;
        let made_by = rotation.settle(|| key::check_next_key(&self.client).is_ok())?;
        let already_done = made_by == MadeBy::EarlierAttempt;
        Ok((Done { ok: true, client: entry.signing_key, already_done, suspended: false }, ExitCode::Yes))
    }
}

impl List {
    fn list(&self) -> Result<(Listed, ExitCode), Failure> {
        let clients = with_session(&self.client, home_names(&self.client.home), async |session| session.clients().await)?;
        Ok((Listed { ok: true, clients: clients.into_iter().map(Row::new).collect() }, ExitCode::Yes))
    }
}

impl Row {
    fn new(ListedClient { client, status, is_suspended, name, organisation }: ListedClient) -> Self {
        Self {
            client,
            role: role_name(&status),
            suspended: is_suspended,
            transport_key: status.transport_key(),
            name,
            organisation,
        }
    }
}

/// Reads a client's public keys from a file.
pub fn read_entry(file: &Path) -> Result<ClientEntry, Failure> {
    KeysFile::read(file, pbft_admin::ceremony::Role::Client).map(|file| file.keys.into())
}

/// The error code and message, if the encoded result is a refused membership operation.
pub fn failure_reason(result: &[u8]) -> Option<(&'static str, String)> {
    match MembershipResult::decode(result) {
        Ok(MembershipResult::Refused(error)) => Some((membership_error_name(&error), error.to_string())),
        _ => None,
    }
}

fn show_revoked(Done { client, suspended, .. }: &Done) {
    if *suspended {
        print_text(&format!(
            "client {client} is suspended. With the other operators' approval, `pbft client revoke --post` revokes it for good, and \
             `pbft client add --post` readmits it"
        ));
    } else {
        print_text(&format!("client {client} is revoked"));
    }
}

fn show(listed: &Listed) {
    let key = |key: Option<PublicKey>| key.map_or_else(String::new, |key| key.to_string());
    let rows = listed.clients.iter().map(|row| {
        let client = with_name(row.client, row.organisation.as_deref());
        let role = if row.suspended { "suspended" } else { row.role };
        [client, escape(row.name.as_deref().unwrap_or_default()), role.to_owned(), key(row.transport_key)]
    });
    print_table(&["client", "name", "role", "transport key"], rows);
}
