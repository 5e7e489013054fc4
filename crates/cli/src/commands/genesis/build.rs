//! `pbft genesis add` and `finalise`: build a genesis step by step from the participants' public keys.

use super::draft;
use super::output::Output;
use crate::commands::keygen::development_keys;
use crate::public_keys::KeysFile;
use pbft_ceremony::service_options::ServiceOptions;
use pbft_ceremony::{PublicKeys, Role};
use pbft_command::client_home::read_genesis;
use pbft_command::failure::Failure;
use pbft_command::input::input_name;
use pbft_command::output::{FormatOption, escape_path, print_text, print_warning};
use pbft_crypto::PublicKey;
use pbft_files::paths::PathError;
use pbft_files::{Kind, Limit, parent_directory, parse_toml, read_text};
use pbft_message::Genesis;
use pbft_node::genesis_warnings;
use pbft_options::{ServiceArguments, role_parser};
use pbft_process::ExitCode;
use pbft_services::kv::ACCESS_STORE_VERSION;
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};

/// An existing draft is parsed before it is replaced, so its kind is known.
const DRAFT: Kind = Kind { name: "a draft", private: false, replaces: Some(|_| true) };
const GENESIS: Kind = Kind { name: "a genesis", private: false, replaces: None };

/// Development keys can be recognised from their public half only by generating them, so only the first numbers are tried.
const DEVELOPMENT_NUMBERS: u32 = 256;

#[derive(clap::Args)]
pub struct Add {
    /// The draft genesis. It is created if it does not exist.
    draft: PathBuf,
    /// The role of the keys' owner.
    #[arg(value_parser = role_parser(), value_name = "MEMBER")]
    who: Role,
    /// File with the public keys, as printed by `pbft keygen` or `pbft key show`; `-` is standard input.
    keys: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(clap::Args)]
pub struct Finalise {
    /// The draft genesis.
    draft: PathBuf,
    /// The genesis file to create. It must not exist.
    genesis: PathBuf,
    /// Give clients no rights until the operators have signed accounts for them; see `pbft account`.
    #[arg(long)]
    accounts: bool,
    /// Found a cluster without accounts, in which every client may read and erase every key, and any one operator manages the clients.
    #[arg(long, conflicts_with = "accounts")]
    open: bool,
    #[command(flatten)]
    service_options: ServiceArguments,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Added {
    ok: bool,
    /// Index of the new entry in its list. For a replica, this is its id.
    number: usize,
}

impl Add {
    pub fn run(self) -> ExitCode {
        let added = self.add().map(|number| (Added { ok: true, number }, ExitCode::Yes));
        self.output.format.end(added, |added| {
            print_text(&format!("added {} {} to {}", self.who, added.number, escape_path(&self.draft)));
        })
    }

    fn add(&self) -> Result<usize, Failure> {
        let keys = KeysFile::read(&self.keys, self.who)?.keys;
        // Concurrent additions would overwrite each other. Not every file system has locks.
        let _lock = File::open(parent_directory(&self.draft)).and_then(|directory| directory.lock().map(|()| directory));
        let (text, genesis) = self.read_draft()?;
        self.check_keys(keys, &genesis)?;
        let (list, number) = match self.who {
            Role::Replica => ("replicas", genesis.replicas.len()),
            Role::Client => ("clients", genesis.clients.len()),
            Role::Operator => ("operators", genesis.operators.len()),
        };
        let edited = draft::with_member(&text, list, keys).filter(|edited| parse_toml::<Genesis>(edited).is_ok());
        let edited = edited
            .ok_or_else(|| Failure::configuration(format!("{}: write the {list} as [[{list}]] tables", self.draft.display())))?;
        DRAFT.write(&self.draft, edited.as_bytes()).map_err(|error| PathError::write(&self.draft, error))?;
        Ok(number)
    }

    fn read_draft(&self) -> Result<(String, Genesis), Failure> {
        let path = self.draft.display();
        let invalid = |error| Failure::configuration(format!("{path}: {error}"));
        let text = if self.draft.exists() { read_text(&self.draft, Limit::GENESIS).map_err(invalid)? } else { String::new() };
        let text = if text.is_empty() { draft::empty()? } else { text };
        let genesis = parse_toml(&text).map_err(invalid)?;
        if draft::is_finalised(&self.draft, &text, &genesis) {
            let message = format!(
                "{path} is a complete genesis and not a draft, so a change would make it another cluster's. To add a client to its \
                 cluster, use pbft client add. For a new cluster, add to a copy named draft.toml without the opening comment"
            );
            return Err(Failure::new(ExitCode::Configuration, "Finalised", message));
        }
        Ok((text, genesis))
    }

    fn check_keys(&self, keys: PublicKeys, draft: &Genesis) -> Result<(), Failure> {
        let failed = |problem: String| Failure::configuration(format!("{}: {problem}", input_name(&self.keys)));
        if keys.signing_key == keys.transport_key {
            return Err(failed("the signing key and the transport key must differ".to_owned()));
        }
        for key in [keys.signing_key, keys.transport_key] {
            key.check().map_err(|_| failed(format!("{key} is not a valid public key")))?;
            if all_keys(draft).any(|other| other == key) {
                return Err(failed(format!("the key {key} is already in {}", self.draft.display())));
            }
        }
        Ok(())
    }
}

impl Finalise {
    pub fn run(self) -> ExitCode {
        let made = self.finalise().map(|genesis| (Output::from(&genesis), ExitCode::Yes));
        self.output.format.end(made, |output| {
            super::print(output);
            print_text(
                "\nSend this file to every participant. Before the first start, each should confirm the cluster id and its own \
                 fingerprints over a separate channel, such as a phone call.",
            );
        })
    }

    fn finalise(&self) -> Result<Genesis, Failure> {
        let mut genesis = read_genesis(&self.draft)?;
        self.check_startable(&genesis)?;
        let text = read_text(&self.draft, Limit::GENESIS).map_err(|error| self.failure(error))?;
        let former_id = draft::may_be_finalised(&text, &genesis).then(|| genesis.cluster_id());
        ServiceOptions::from(self.service_options).apply(&mut genesis)?;
        if self.accounts {
            genesis.require_accounts();
        }
        // A cluster that depends on this file can change its parameters, but not its genesis.
        let is_unchanged = former_id == Some(genesis.cluster_id());
        if let Some(hazard) = genesis.hazards().first().filter(|_| !is_unchanged) {
            return Err(self.failure(hazard));
        }
        // The protocol version affects the size of the largest message.
        genesis.check().map_err(|error| self.failure(error))?;
        check_accounts(&genesis).map_err(|problem| self.failure(problem))?;
        if is_open(&genesis) && !self.open {
            let message = "without accounts, any one client could read and erase every key: give --accounts, or --open if all \
                           participants trust each other. pbft ceremony gives each founder an account instead";
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        write_finalised(&self.genesis, &genesis)?;
        if let Some(former_id) = former_id.filter(|_| !is_unchanged) {
            print_warning(&format!(
                "{} is not marked as a draft, and is a valid genesis of cluster {former_id}. The new file founds another cluster: \
                 if that one exists, keep using its own genesis",
                self.draft.display()
            ));
        }
        for warning in warnings(&genesis) {
            print_warning(&format!("{}: {warning}", self.draft.display()));
        }
        Ok(genesis)
    }

    fn failure(&self, problem: impl Display) -> Failure {
        Failure::configuration(format!("{}: {problem}", self.draft.display()))
    }

    /// Refuses a valid genesis with which a member could not start.
    fn check_startable(&self, genesis: &Genesis) -> Result<(), Failure> {
        let (path, service) = (self.draft.display(), &genesis.service.name);
        if let Some(meant) = pbft_built_in::names().find(|name| *name != service && name.eq_ignore_ascii_case(service.trim())) {
            return Err(Failure::configuration(format!("{path}: there is no service {service:?}: write name = {meant:?}")));
        }
        let development: BTreeSet<PublicKey> =
            (0..DEVELOPMENT_NUMBERS).flat_map(development_keys).map(|key| key.public()).collect();
        if let Some(key) = all_keys(genesis).find(|key| development.contains(key) && !genesis.test_network) {
            let message = format!("{path}: {key} is a public development key, which only test networks accept: use pbft keygen");
            return Err(Failure::new(ExitCode::Configuration, "DevelopmentKey", message));
        }
        Ok(())
    }
}

/// Refuses a genesis that requires accounts which nobody could create.
pub fn check_accounts(genesis: &Genesis) -> Result<(), &'static str> {
    if genesis.has_accounts() && (genesis.operators.is_empty() || genesis.service_settings().version < ACCESS_STORE_VERSION) {
        return Err("accounts need at least one operator to sign them, and the key-value store: add an operator, or \
                    give --open for a cluster in which every client may read and erase every key");
    }
    Ok(())
}

/// Writes a finalised genesis to a new file.
pub fn write_finalised(path: &Path, genesis: &Genesis) -> Result<(), Failure> {
    Ok(GENESIS.write(path, draft::finalised(genesis)?.as_bytes()).map_err(|error| PathError::write(path, error))?)
}

/// The reasons to think twice before founding a cluster with this genesis.
pub fn warnings(genesis: &Genesis) -> Vec<String> {
    let mut warnings = genesis_warnings(genesis);
    warnings.extend(pbft_services::kv::genesis_warnings(genesis));
    warnings.extend(genesis.hazards().iter().map(ToString::to_string));
    let service = &genesis.service.name;
    if pbft_built_in::constructor(service).is_err() {
        warnings.push(format!("pbftd runs only kv and null, so the service {service:?} needs a daemon of your own"));
    }
    if is_open(genesis) {
        let warning = "this cluster is founded with --open: any one client can read and erase every key, and any one operator can add \
                       or revoke clients, until the operators have signed a policy";
        warnings.push(warning.to_owned());
    }
    warnings
}

/// Whether a store that is meant for production starts without a policy. A successor inherits its policy.
fn is_open(genesis: &Genesis) -> bool {
    genesis.service.name == "kv" && !genesis.has_accounts() && !genesis.test_network && genesis.initial_state().is_none()
}

fn all_keys(genesis: &Genesis) -> impl Iterator<Item = PublicKey> {
    let replicas = genesis.replicas.iter().flat_map(|entry| [entry.signing_key, entry.transport_key]);
    let clients = genesis.clients.iter().chain(&genesis.operators).flat_map(|entry| [entry.signing_key.0, entry.transport_key]);
    replicas.chain(clients)
}
