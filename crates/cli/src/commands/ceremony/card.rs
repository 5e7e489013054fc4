//! `pbft ceremony card`: creates an organisation's keys and its public card.

use crate::commands::data::open_to_read;
use crate::commands::key::public_keys;
use crate::commands::keygen::{create_journal_for, write_keys};
use crate::commands::member::parse_address;
use crate::replica_key::{ReplicaKey, used_before};
use pbft_ceremony::{Card, MAX_NAME_BYTES, Role, parse_name};
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, escape_path, print_stderr, print_text};
use pbft_command::signing_key::random_key;
use pbft_command::signing_key::{OpenSshKey, SigningKey};
use pbft_crypto::{SecretKey, write_secret_key};
use pbft_files::Kind;
use pbft_files::paths::make_folder;
use pbft_files::paths::{copy_file, rename, temporary_directory};
use pbft_options::role_parser;
use pbft_process::ExitCode;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const KEY: Kind = Kind { name: "a key", private: true, replaces: None };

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
    card: PathBuf,
    /// The homes that got new keys.
    created: Vec<PathBuf>,
    /// The homes that already had keys.
    kept: Vec<PathBuf>,
}

impl MakeCard {
    pub fn run(self) -> ExitCode {
        self.format.format.end(self.make().map(|output| (output, ExitCode::Yes)), |output| {
            output
                .created
                .iter()
                .for_each(|home| print_text(&format!("Created keys in {}: keep them private.", escape_path(home))));
            for home in &output.kept {
                print_text(&format!("Kept the existing keys in {}.", escape_path(home)));
            }
            print_text(&format!("Send {} to whoever combines the cards. It holds no secrets.", escape_path(&output.card)));
        })
    }

    fn directory(&self) -> &Path {
        self.output.as_deref().unwrap_or(Path::new(&self.name))
    }

    fn home(&self, role: Role) -> PathBuf {
        self.directory().join(role.to_string())
    }

    fn make(&self) -> Result<Output, Failure> {
        let file = self.directory().join(format!("{}.card", self.name));
        self.check_roles(&file)?;
        self.operator_key.iter().try_for_each(|key| self.check_operator_key(key))?;
        let replica_key = self.signing_key.given()?;
        replica_key.iter().try_for_each(|key| self.check_replica_key(key, &file))?;
        make_folder(self.directory())?;
        if self.new_replica {
            set_replica_aside(&self.home(Role::Replica))?;
        }
        let (mut keys, mut created) = (BTreeMap::new(), Vec::new());
        let mut kept = Vec::new();
        for &role in &self.roles {
            let home = self.home(role);
            if home.exists() {
                kept.push(home.clone());
            } else {
                self.create_home(role, replica_key.as_ref())?;
                created.push(home.clone());
            }
            keys.insert(role, public_keys(&home, &home.join("keys/transport.key"))?);
        }
        let addresses = [self.address.clone(), self.client_address.clone()];
        Card::new(self.name.clone(), addresses, keys, |role, digest| SigningKey::of_home(&self.home(role))?.sign(digest))?
            .write(&file)?;
        Ok(Output { ok: true, card: file, created, kept })
    }

    fn check_roles(&self, file: &Path) -> Result<(), Failure> {
        let usage = |message: &str| Err(Failure::new(ExitCode::Usage, "Usage", message));
        match (self.roles.contains(&Role::Replica), &self.address) {
            (true, None) => return usage("give the replica's --address, or choose --roles without replica"),
            (false, Some(_)) => return usage("--address is for a replica: add replica to --roles"),
            _ if self.operator_key.is_some() && !self.roles.contains(&Role::Operator) => {
                return usage("--operator-key is for an operator: add operator to --roles");
            }
            _ => {}
        }
        // A home that was moved to its server must not silently get a twin with other keys.
        let Ok(earlier) = Card::read(file) else { return Ok(()) };
        let mut kept = self.roles.iter().copied().filter(|role| *role != Role::Replica || !self.new_replica);
        let Some(role) = kept.find(|role| earlier.member(*role).is_some() && !self.home(*role).exists()) else { return Ok(()) };
        let action = if role == Role::Replica { "run pbft member restore, or pass --new-replica" } else { "delete that card" };
        Err(Failure::configuration(format!(
            "{} is missing, but {} lists its keys: leave {role} out of --roles, or {action} to create new keys",
            self.home(role).display(),
            file.display()
        )))
    }

    /// Finds out whether the key can sign before anything is created.
    fn check_operator_key(&self, path: &Path) -> Result<(), Failure> {
        let unusable = format!("{} is unreadable or not an OpenSSH key: create one with ssh-keygen -t ed25519", path.display());
        let (key, home) = (OpenSshKey::read(path)?.ok_or(Failure::configuration(unusable))?, self.home(Role::Operator));
        if home.exists() && SigningKey::of_home(&home)?.public() != key.public {
            let message = format!("{} has another key, and keys are never overwritten: choose another --output", home.display());
            return Err(Failure::new(ExitCode::Io, "Exists", message));
        }
        key.unlock()
    }

    /// Refuses a key that would get a second journal, or that would be ignored.
    fn check_replica_key(&self, key: &SecretKey, card: &Path) -> Result<(), Failure> {
        let home = self.home(Role::Replica);
        let is_in_home = SigningKey::of_home(&home).is_ok_and(|present| present.public() == key.public());
        if home.exists() && !self.new_replica {
            let message = format!("{} has another key, and keys are never overwritten: see pbft key rotate", home.display());
            return if is_in_home { Ok(()) } else { Err(Failure::new(ExitCode::Io, "Exists", message)) };
        }
        let is_on_card = Card::read(card).is_ok_and(|card| card.role_of(key.public()).is_some());
        if is_in_home || is_on_card { Err(used_before(key)) } else { Ok(()) }
    }

    /// The home appears whole or not at all, so a replica's key never lacks its journal.
    fn create_home(&self, role: Role, replica_key: Option<&SecretKey>) -> Result<(), Failure> {
        let unfinished = temporary_directory(self.directory())?;
        let home = unfinished.path();
        let signing = match replica_key {
            Some(key) if role == Role::Replica => key.clone(),
            _ => random_key()?,
        };
        let transport = random_key()?;
        make_folder(&home.join("keys"))?;
        if let (Role::Operator, Some(key)) = (role, &self.operator_key) {
            copy_file(KEY, key, &home.join("keys/signing.key"))?;
            write_secret_key(&home.join("keys/transport.key"), &transport).map_err(Failure::io)?;
        } else {
            write_keys(home, [&signing, &transport])?;
        }
        if role == Role::Replica {
            create_journal_for(home, [&signing, &transport])?;
        }
        Ok(rename(home, &self.home(role))?)
    }
}

/// Renames a stopped replica's home, if there is one.
pub fn set_replica_aside(home: &Path) -> Result<(), Failure> {
    if !home.exists() {
        return Ok(());
    }
    check_stopped(home)?;
    let old =
        (1..u32::MAX).map(|number| home.with_extension(format!("old-{number}"))).find(|old| !old.exists()).unwrap_or_default();
    Ok(rename(home, &old).map(|()| print_stderr(&format!("The old replica's home is now {}.", escape_path(&old))))?)
}

pub fn check_stopped(home: &Path) -> Result<(), Failure> {
    if open_to_read(home).is_err_and(|failure| failure.code == "Locked") {
        return Err(Failure::new(ExitCode::Io, "Locked", format!("the replica in {} is running: stop it first", home.display())));
    }
    Ok(())
}
