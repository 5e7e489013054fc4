//! `pbft genesis add` and `finalise`: the key ceremony, which builds a genesis from the participants' public keys.

use super::Output;
use crate::client_home::{read_genesis, read_toml};
use crate::failure::Failure;
use crate::output::{FormatOption, print_text};
use clap::ValueEnum;
use pbft_crypto::PublicKey;
use pbft_message::{ClientEntry, ClientId, Genesis, Parameters, ReplicaEntry, ServiceParameters};
use pbft_node::ExitCode;
use serde::{Deserialize, Serialize};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
pub struct Add {
    /// The draft genesis. It is created if it does not exist.
    draft: PathBuf,
    /// The role of the keys' owner.
    #[arg(value_enum, value_name = "MEMBER")]
    who: Role,
    /// File with the public keys, as printed by `pbft keygen`.
    keys: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Replicas are numbered from 0 in the order in which they are added.
    Replica,
    Client,
    /// An operator can add and revoke clients with `pbft client`.
    Operator,
}

#[derive(clap::Args)]
pub struct Finalise {
    /// The draft genesis.
    draft: PathBuf,
    /// The genesis file to create. It must not exist.
    genesis: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

/// The public keys that `pbft keygen` prints.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicKeys {
    pub signing_key: PublicKey,
    pub transport_key: PublicKey,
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
            let who = self.who.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
            print_text(&format!("added {who} {} to {}", added.number, self.draft.display()));
        })
    }

    fn add(&self) -> Result<usize, Failure> {
        let keys: PublicKeys = read_toml(&self.keys)?;
        let mut draft: Genesis = if self.draft.exists() { read_toml(&self.draft)? } else { empty_draft() };
        let failed = |problem: String| Failure::configuration(format!("{}: {problem}", self.keys.display()));
        for key in [keys.signing_key, keys.transport_key] {
            key.check().map_err(|_| failed(format!("{key} is not a valid public key")))?;
            if contains_key(&draft, key) {
                return Err(failed(format!("the key {key} is already in {}", self.draft.display())));
            }
        }
        let client = || ClientEntry { signing_key: ClientId(keys.signing_key), transport_key: keys.transport_key };
        let number = match self.who {
            Role::Replica => {
                draft.replicas.push(ReplicaEntry { signing_key: keys.signing_key, transport_key: keys.transport_key });
                draft.replicas.len()
            }
            Role::Client => {
                draft.clients.push(client());
                draft.clients.len()
            }
            Role::Operator => {
                draft.operators.push(client());
                draft.operators.len()
            }
        };
        write_atomically(&self.draft, &draft)?;
        Ok(number.saturating_sub(1))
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
        let genesis = read_genesis(&self.draft)?;
        let failed = |error: std::io::Error| match error.kind() {
            std::io::ErrorKind::AlreadyExists => {
                let message = format!("{} exists: a genesis is never overwritten; choose another name", self.genesis.display());
                Failure::new(ExitCode::Io, "Exists", message)
            }
            _ => Failure::io(format!("cannot write {}: {error}", self.genesis.display())),
        };
        let mut file = OpenOptions::new().write(true).create_new(true).open(&self.genesis).map_err(failed)?;
        file.write_all(to_toml(&genesis)?.as_bytes()).map_err(failed)?;
        Ok(genesis)
    }
}

fn empty_draft() -> Genesis {
    Genesis {
        name: "cluster".to_owned(),
        test_network: false,
        parameters: Parameters::default(),
        service: ServiceParameters::default(),
        replicas: Vec::new(),
        operators: Vec::new(),
        clients: Vec::new(),
    }
}

fn contains_key(genesis: &Genesis, key: PublicKey) -> bool {
    let replicas = genesis.replicas.iter().flat_map(|entry| [entry.signing_key, entry.transport_key]);
    let clients = genesis.clients.iter().chain(&genesis.operators).flat_map(|entry| [entry.signing_key.0, entry.transport_key]);
    replicas.chain(clients).any(|other| other == key)
}

fn to_toml(genesis: &Genesis) -> Result<String, Failure> {
    toml::to_string_pretty(genesis).map_err(Failure::configuration)
}

/// Writes through a temporary file, so that a failed write cannot destroy the keys collected so far.
fn write_atomically(path: &Path, genesis: &Genesis) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::io(format!("cannot write {}: {error}", path.display()));
    let temporary = path.with_extension("new");
    fs::write(&temporary, to_toml(genesis)?).and_then(|()| fs::rename(&temporary, path)).map_err(failed)
}
