//! `pbft ceremony card`: creates an organisation's keys and its public card.

use crate::commands::join::print_set_aside;
use crate::commands::member::parse_address;
use crate::keyring::AnyKeys;
use crate::replica_key::ReplicaKey;
use pbft_admin::ceremony::organisation::{MadeCard, Organisation};
use pbft_admin::ceremony::{MAX_NAME_BYTES, Role, parse_name};
use pbft_admin::options::role_parser;
use pbft_client::command::signing_key::OpenSshKey;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_text};
use serde::Serialize;
use std::path::PathBuf;

/// Create an organisation's keys, and the public card that introduces them.
///
/// The directory gets a home for each role, and NAME.card. Existing homes keep their keys, so you can repeat the command to
/// correct an address.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft ceremony card alpha --address alpha.example.org:7100\
        \n  pbft ceremony card alpha --address alpha.example.org:7100 --operator-key ~/.ssh/pbft.pub\
        \n  pbft ceremony card shop --roles client")]
#[command(mut_arg("replica_key", |key| key.requires("address")))]
pub struct MakeCard {
    #[arg(help = format!("The organisation's name: up to {MAX_NAME_BYTES} lower-case letters, digits and hyphens"))]
    #[arg(value_parser = parse_name)]
    name: String,
    /// The address at which the others reach the replica.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    address: Option<String>,
    /// The address at which clients reach it, if it differs.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address, requires = "address")]
    client_address: Option<String>,
    /// The organisation's roles, separated by commas.
    #[arg(long, value_parser = role_parser(), value_delimiter = ',', default_value = "replica,operator,client")]
    roles: Vec<Role>,
    /// An OpenSSH Ed25519 key for the operator: a private key, or the public half of a key that ssh-agent holds.
    #[arg(long, value_name = "FILE")]
    operator_key: Option<PathBuf>,
    #[command(flatten)]
    signing_key: ReplicaKey,
    /// Give the replica new keys for a successor, and rename its old home. For a lost disk, use `pbft member restore`.
    #[arg(long, requires = "address")]
    new_replica: bool,
    /// The organisation's directory. The default is NAME.
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    #[command(flatten)]
    format: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    #[serde(flatten)]
    made: MadeCard,
}

impl MakeCard {
    pub fn run(self) -> ExitCode {
        let Self { name, address, client_address, roles, operator_key, signing_key, new_replica, output, format } = self;
        let directory = output.unwrap_or_else(|| PathBuf::from(&name));
        let replica_key = signing_key.replica_key;
        let organisation = Organisation { name, directory, roles, address, client_address, operator_key, replica_key, new_replica };
        format.format.end(make(&organisation).map(|made| (Output { ok: true, made }, ExitCode::Yes)), show)
    }
}

fn make(organisation: &Organisation) -> Result<MadeCard, Failure> {
    // Find out whether the operator's key can sign before anything is created, but ask for its passphrase last.
    if let Some(path) = &organisation.operator_key {
        organisation.check_roles()?;
        let unusable = format!("{} is unreadable or not an OpenSSH key: create one with ssh-keygen -t ed25519", path.display());
        let key = OpenSshKey::read(path)?.ok_or(Failure::configuration(unusable))?;
        organisation.check_operator_key(&AnyKeys, key.public)?;
        key.unlock()?;
    }
    Ok(organisation.make_card(&AnyKeys, print_set_aside)?)
}

fn show(Output { made, .. }: &Output) {
    for home in &made.created {
        print_text(&format!("Created keys in {}: keep them private.", escape_path(home)));
    }
    for home in &made.kept {
        print_text(&format!("Kept the existing keys in {}.", escape_path(home)));
    }
    print_text(&format!("Send {} to whoever combines the cards. It holds no secrets.", escape_path(&made.card)));
}
