//! `pbft client add|name|revoke|rotate|list`: operator commands that manage the cluster's clients (R8).

mod names;
mod operator;
mod suspended;

pub use suspended::suspended_keys;

use super::key;
use crate::id_prefix::{ClientArgument, MIN_KEY_DIGITS, find_by_prefix};
use crate::public_keys::KeysFile;
use clap::{Subcommand, ValueEnum};
use names::{Selector, look_up_names, parse_name, set_name};
use operator::check_operator;
use pbft_ceremony::with_name;
use pbft_command::client_home::ClientOptions;
use pbft_command::failure::Failure;
use pbft_command::output::{print_table, print_text};
use pbft_crypto::PublicKey;
use pbft_message::{
    ClientEntry, ClientId, ClientRole, ClientStatus, MAX_NAME_BYTES, MembershipError, MembershipOperation, MembershipResult,
};
use pbft_options::home_names;
use pbft_process::{ExitCode, escape};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Add, name, revoke and list clients, and rotate their keys (operators only).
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

/// Authorise a new client.
///
/// The change takes effect at all replicas, starting with the next request.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft keygen --output new > new.toml\
        \n  pbft client add new.toml --home net/operator\
        \n  pbft client add --role read new.toml --home net/operator")]
struct Add {
    /// The client's card, or its public keys as printed by `pbft keygen` or `pbft key show`; `-` is standard input.
    keys: PathBuf,
    /// The client's permissions: read (read only) or write (read and write).
    #[arg(long, value_enum, default_value = "write")]
    role: RoleName,
    /// A name for the client, as `pbft client name` sets it.
    #[arg(long, value_parser = parse_name)]
    name: Option<String>,
    #[command(flatten)]
    client: ClientOptions,
}

/// Give a client or operator a name, or change it. `pbft client list` shows it, and `pbft client revoke` accepts it.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft client name SIGNING-KEY shop --home net/operator")]
struct Name {
    #[arg(help = format!("The client's signing key, a unique prefix of at least {MIN_KEY_DIGITS} digits, or its present name"))]
    signing_key: Selector,
    #[arg(help = format!("Up to {MAX_NAME_BYTES} ASCII letters, digits and characters from -_.@"))]
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    client: ClientOptions,
}

/// Revoke a client.
///
/// The change takes effect starting with the next request. To regain access, the client's owner must be added with new keys. Only where
/// changes need several operators, and from store version 4 on, can they readmit it together, with `pbft account grant NAME --key`.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft client revoke SIGNING-KEY --home net/operator")]
struct Revoke {
    #[arg(help = format!(
        "The client's signing key as shown by `pbft client list`, a unique prefix of at least {MIN_KEY_DIGITS} digits, or \
         its name"
    ))]
    signing_key: Selector,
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
}

impl Done {
    const fn new(client: ClientId) -> (Self, ExitCode) {
        (Self { ok: true, client, already_done: false }, ExitCode::Yes)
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
    /// Whether an account still lists this revoked client, so that the operators can readmit it.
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
            ClientSubcommand::Add(add) => {
                let shown = |done: &Done| print_text(&format!("client {} is authorised", done.client));
                add.client.format.end(add.add(), shown)
            }
            ClientSubcommand::Name(Name { signing_key, name, client: options }) => {
                let found = find(&signing_key, &options).map_err(|failure| mention_owner(failure, &name, &options));
                let named = found.and_then(|client| set_name(&options, client, &name).map(|()| client));
                let shown = |done: &Done| print_text(&format!("client {} is named {name}", done.client));
                options.format.end(named.map(Done::new), shown)
            }
            ClientSubcommand::Revoke(revoke) => {
                let shown = |done: &Done| print_text(&format!("client {} is revoked", done.client));
                revoke.client.format.end(revoke.revoke(), shown)
            }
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

impl Add {
    fn add(&self) -> Result<(Done, ExitCode), Failure> {
        let client = read_entry(&self.keys)?;
        let name = client.signing_key;
        let role = match self.role {
            RoleName::Read => ClientRole::Read,
            RoleName::Write => ClientRole::Write,
        };
        let expected = Row::new(name, ClientStatus::Client { transport_key: client.transport_key, role });
        match submit(&self.client, &MembershipOperation::Add { client, role }) {
            Err(failure) if failure.code == "AlreadyAuthorised" => self.check_repeat(&expected, failure)?,
            added => drop(added?),
        }
        if let Some(wanted) = &self.name {
            set_name(&self.client, name, wanted).map_err(|failure| Failure {
                message: format!("client {name} is authorised, but not named (see pbft client name): {failure}"),
                ..failure
            })?;
        }
        Ok(Done::new(name))
    }

    /// Compares an authorised client with the one asked for. Succeeds if an earlier attempt left only the name to be set.
    fn check_repeat(&self, expected: &Row, failure: Failure) -> Result<(), Failure> {
        let Some(row) = row_of(expected.client, &self.client) else { return Err(failure) };
        let message = match (&row.name, &self.name) {
            _ if row.role != expected.role => format!("{failure}, but with the role {}. Nothing was changed", row.role),
            _ if row.transport_key != expected.transport_key => {
                format!("{failure}, but with another transport key. Nothing was changed")
            }
            (None, Some(_)) => return Ok(()),
            (Some(name), Some(wanted)) if name != wanted => format!("{failure}, but is named {name}: see pbft client name"),
            _ => format!("already done: {failure}"),
        };
        Err(Failure { message, ..failure })
    }
}

impl Revoke {
    fn revoke(&self) -> Result<(Done, ExitCode), Failure> {
        let client = find(&self.signing_key, &self.client)?;
        match submit(&self.client, &MembershipOperation::Revoke { client }) {
            Err(failure) if failure.code == "Revoked" => {
                Err(Failure { message: format!("already done: client {client} is revoked"), ..failure })
            }
            revoked => revoked.map(|_| Done::new(client)),
        }
    }
}

impl Rotate {
    fn rotate(&self) -> Result<(Done, ExitCode), Failure> {
        let entry = read_entry(&self.keys)?;
        let (done, code) = Done::new(entry.signing_key);
        let Err(failure) = submit(&self.client, &MembershipOperation::Rotate { client: entry.clone() }) else {
            return Ok((done, code));
        };
        let is_in_effect = if failure.code == "KeyInUse" {
            row_of(entry.signing_key, &self.client).is_some_and(|row| row.transport_key == Some(entry.transport_key))
        } else {
            // An operator that rotates its own key is disconnected and may miss the reply. If the new key connects, it worked.
            (failure.exit == ExitCode::Unknown || failure.code == "ConnectionRefused")
                && key::is_next_key(&self.client.home, entry.transport_key)
                && key::check_next_key(&self.client).is_ok()
        };
        if is_in_effect { Ok((Done { already_done: failure.exit != ExitCode::Unknown, ..done }, code)) } else { Err(failure) }
    }
}

impl List {
    fn list(&self) -> Result<(Listed, ExitCode), Failure> {
        let mut clients = list_clients(&self.client)?;
        suspended::mark(&mut clients, &self.client)?;
        Ok((Listed { ok: true, clients }, ExitCode::Yes))
    }
}

fn find(selector: &Selector, options: &ClientOptions) -> Result<ClientId, Failure> {
    let (found, message) = match selector {
        Selector::Key(ClientArgument::Key(client)) => return Ok(*client),
        Selector::Key(ClientArgument::Prefix(prefix)) => (
            find_by_prefix(list_clients(options)?, |row| row.client, prefix)?,
            format!("no client's signing key begins with {prefix}"),
        ),
        Selector::Name(name) => {
            let rows = list_clients(options)?;
            let is_organisation = rows.iter().any(|row| row.organisation.as_ref() == Some(name));
            let hint = if is_organisation { ", which is an organisation; give one of its signing keys" } else { "" };
            (rows.into_iter().find(|row| row.name.as_ref() == Some(name)), format!("no client is named {name}{hint}"))
        }
    };
    let unknown = || Failure::new(ExitCode::Refused, "UnknownClient", format!("{message}: see pbft client list"));
    found.map(|row| row.client).ok_or_else(unknown)
}

/// After a renaming, the old name is unknown. Tells a user who repeats the command which client has the new one.
fn mention_owner(mut failure: Failure, name: &str, options: &ClientOptions) -> Failure {
    if failure.code == "UnknownClient"
        && let Ok(owner) = find(&Selector::Name(name.to_owned()), options)
    {
        failure.message.push_str(&format!(". Client {owner} is named {name}, so this may be already done"));
    }
    failure
}

fn row_of(client: ClientId, options: &ClientOptions) -> Option<Row> {
    list_clients(options).ok()?.into_iter().find(|row| row.client == client)
}

fn list_clients(options: &ClientOptions) -> Result<Vec<Row>, Failure> {
    let organisations = home_names(&options.home);
    let mut rows = Vec::new();
    let mut after = None;
    loop {
        let MembershipResult::Clients { clients, more } = submit(options, &MembershipOperation::List { after })? else {
            return Err(unexpected());
        };
        after = clients.last().map(|(client, _)| *client);
        let mut names = look_up_names(options, clients.iter().map(|(client, _)| *client).collect())?.into_iter();
        rows.extend(clients.into_iter().map(|(client, status)| Row {
            name: names.next().flatten(),
            organisation: organisations.of_key(client.0),
            ..Row::new(client, status)
        }));
        if !more || after.is_none() {
            return Ok(rows);
        }
    }
}

impl Row {
    const fn is_authorised(&self) -> bool {
        self.transport_key.is_some()
    }

    const fn new(client: ClientId, status: ClientStatus) -> Self {
        let role = match status {
            ClientStatus::Client { role: ClientRole::Read, .. } => "read",
            ClientStatus::Client { role: ClientRole::Write, .. } => "write",
            ClientStatus::Operator { .. } => "operator",
            ClientStatus::Revoked => "revoked",
        };
        Self { client, role, suspended: false, transport_key: status.transport_key(), name: None, organisation: None }
    }
}

/// Reads a client's public keys from a file.
pub fn read_entry(file: &Path) -> Result<ClientEntry, Failure> {
    KeysFile::read(file, pbft_ceremony::Role::Client).map(|file| file.keys.into())
}

/// Submits a membership operation and waits for its result.
fn submit(options: &ClientOptions, operation: &MembershipOperation) -> Result<MembershipResult, Failure> {
    let operations = vec![operation.encode()];
    options.run(|cluster| async move {
        check_operator(&cluster).await?;
        let accepted = cluster.client.request(operations).await.map_err(|error| cluster.failure(&error))?;
        let result = accepted.results.first().ok_or_else(unexpected)?;
        match MembershipResult::decode(result).map_err(|_| unexpected())? {
            // The operation is well formed, and the cluster has no other error with which to say this.
            MembershipResult::Refused(MembershipError::Malformed) => {
                let message = "this cluster has accounts, so one operator cannot add, revoke or rotate a client: propose it with \
                               pbft account grant NAME --key FILE, or pbft account revoke NAME --key KEY";
                Err(Failure::new(ExitCode::Refused, "PermissionDenied", message))
            }
            MembershipResult::Refused(error) => Err(Failure::new(ExitCode::Refused, error_name(&error), error)),
            result => Ok(result),
        }
    })
}

/// The error code and message, if the encoded result is a refused membership operation.
pub fn failure_reason(result: &[u8]) -> Option<(&'static str, String)> {
    match MembershipResult::decode(result) {
        Ok(MembershipResult::Refused(error)) => Some((error_name(&error), error.to_string())),
        _ => None,
    }
}

/// The stable error code used in JSON output.
const fn error_name(error: &MembershipError) -> &'static str {
    match error {
        MembershipError::Malformed => "Malformed",
        MembershipError::BadKey(_) => "BadKey",
        MembershipError::KeyInUse(_) => "KeyInUse",
        MembershipError::AlreadyAuthorised(_) => "AlreadyAuthorised",
        MembershipError::Revoked(_) => "Revoked",
        MembershipError::Unknown(_) => "UnknownClient",
        MembershipError::IsOperator(_) => "IsOperator",
        MembershipError::TooManyClients { .. } => "TooManyClients",
    }
}

fn unexpected() -> Failure {
    let message = "the cluster's result does not match the operation: compare `pbft version` with the replicas' version";
    Failure::new(ExitCode::Refused, "UnexpectedResult", message)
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
