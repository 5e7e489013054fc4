//! `pbft keygen`: generates the signing and transport keys of a replica or client.

use super::join::{HomeFiles, Listen};
use super::kv::seal_failure;
use crate::replica_key::{ReplicaKey, used_before};
use pbft_ceremony::PublicKeys;
use pbft_client::ClientHome;
use pbft_command::failure::Failure;
use pbft_command::output::{FormatOption, escape_path, print_stderr, print_text};
use pbft_command::signing_key::random_key;
use pbft_crypto::{Digest, PublicKey, SecretKey, write_secret_key};
use pbft_files::paths::make_folder;
use pbft_kv::copy_seals;
use pbft_node::{initialise_data, is_development_key, pair_journal};
use pbft_process::ExitCode;
use serde::Serialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Generate the keys of a replica or client.
///
/// Writes two secret keys and prints their public keys for the genesis. The signing key signs votes or requests; the transport
/// key authenticates connections. The files are readable only by their owner, and an existing key is never overwritten.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft keygen --output home\
        \n  pbft keygen --replica --output replica-home\
        \n  pbft keygen --replica --output new --join net/replica-3\
        \n  pbft keygen --output home -o json")]
#[command(mut_arg("replica_key", |key| key.requires("replica").conflicts_with("development")))]
pub struct Keygen {
    /// The directory in which to create keys/signing.key and keys/transport.key.
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
    /// Also create data/ with the replica's journal. A journal can only be created together with its key, and a key whose journal
    /// is lost never votes again. The first start binds the journal to the cluster in the home's genesis.
    #[arg(long)]
    replica: bool,
    /// Complete the new home for a running cluster: copy genesis.toml, the settings and the hand-offs from this home.
    #[arg(long, value_name = "HOME")]
    join: Option<PathBuf>,
    /// With --replica and --join: the address to listen on. By default, that of the replica whose home is copied.
    #[arg(long, value_name = "IP:PORT", requires_all = ["replica", "join"])]
    listen: Option<SocketAddr>,
    /// With --replica and --join: the separate address for clients. By default it follows the example of the other replicas.
    #[arg(long, value_name = "IP:PORT", requires_all = ["replica", "join"])]
    listen_clients: Option<SocketAddr>,
    /// Generate the insecure, publicly known development keys with this number. Only test networks accept them.
    #[arg(long, value_name = "NUMBER")]
    development: Option<u32>,
    #[command(flatten)]
    signing_key: ReplicaKey,
    #[command(flatten)]
    format: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    #[serde(flatten)]
    keys: PublicKeys,
    files: [PathBuf; 2],
    insecure: bool,
}

impl Keygen {
    pub fn run(self) -> ExitCode {
        self.format.format.end(self.generate().map(|output| (output, ExitCode::Yes)), show)
    }

    fn generate(&self) -> Result<Output, Failure> {
        let [signing, transport] = match self.development {
            Some(number) => development_keys(number),
            None => [self.signing_key.given_or_new()?, random_key()?],
        };
        let folder = self.output.join("keys");
        let files = [folder.join("signing.key"), folder.join("transport.key")];
        if let Some(file) = files.iter().find(|file| file.symlink_metadata().is_ok()) {
            let message = format!("{} exists: keys are never overwritten; choose another folder", file.display());
            return Err(Failure::new(ExitCode::Io, "Exists", message));
        }
        let data = self.output.join("data");
        if self.replica && data.exists() {
            let message =
                format!("{} exists: a journal is only created together with a new key; choose another folder", data.display());
            return Err(Failure::new(ExitCode::Io, "Exists", message));
        }
        let listen = Listen { replicas: self.listen, clients: self.listen_clients };
        let derive = |like| if self.replica { HomeFiles::for_replica(like, listen) } else { HomeFiles::for_client(like) };
        let home = self.join.as_deref().map(derive).transpose()?;
        if signing.is_external() && home.as_ref().is_some_and(|home| home.chain.head().has_listed(signing.public())) {
            return Err(used_before(&signing));
        }
        make_folder(&folder)?;
        home.map(|home| home.write(&self.output)).transpose()?;
        if let Some(like) = self.join.as_deref().filter(|_| !self.replica) {
            inherit_seals(like, &self.output)?;
        }
        write_keys(&self.output, [&signing, &transport])?;
        if self.replica {
            create_journal_for(&self.output, [&signing, &transport])?;
        }
        let insecure = is_development_key(&signing);
        let keys = PublicKeys { signing_key: signing.public(), transport_key: transport.public() };
        Ok(Output { ok: true, keys, files, insecure })
    }
}

/// Makes a new client's home remember the seals that the home `like` has seen (R38).
fn inherit_seals(like: &Path, home: &Path) -> Result<(), Failure> {
    // A replica's home has no state directory.
    let state_directory = ClientHome::state_directory_of(like).unwrap_or_else(|_| like.to_owned());
    copy_seals(like, &state_directory, home).map_err(|error| seal_failure(&error))
}

/// Writes a signing key and a transport key into a home's `keys/`.
pub fn write_keys(home: &Path, keys: [&SecretKey; 2]) -> Result<(), Failure> {
    let files = ["keys/signing.key", "keys/transport.key"].map(|name| home.join(name));
    files.iter().zip(keys).try_for_each(|(file, key)| write_secret_key(file, key)).map_err(Failure::io)
}

/// Creates the journal of a replica's new signing key and transport key.
pub fn create_journal_for(home: &Path, [signing, transport]: [&SecretKey; 2]) -> Result<(), Failure> {
    if signing.is_external() {
        pair_journal(home, transport.public()).map_err(Failure::io)?;
    }
    create_journal(home, signing.public())
}

/// Creates an empty journal, which the first start binds to a cluster.
pub fn create_journal(home: &Path, owner: PublicKey) -> Result<(), Failure> {
    initialise_data(home, Digest::ZERO, owner).map_err(|error| Failure::new(error.exit_code(), "Journal", error))
}

/// Derives development key pair N from the seeds 2N and 2N + 1.
pub fn development_keys(number: u32) -> [SecretKey; 2] {
    let first = u64::from(number).saturating_mul(2);
    [first, first.saturating_add(1)].map(|seed_number| {
        let mut seed = *b"insecure development key........";
        if let Some(end) = seed.last_chunk_mut() {
            *end = seed_number.to_le_bytes();
        }
        SecretKey::from_seed(&seed)
    })
}

fn show(output: &Output) {
    let [signing, transport] = output.files.each_ref().map(|file| escape_path(file));
    print_text(&output.keys.to_string());
    print_stderr(&format!("The secret keys are in {signing} and {transport}: keep them private."));
    if output.insecure {
        print_stderr("INSECURE: anyone can generate these keys. Only test networks accept them.");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn development_keys_are_recognised_and_distinct() {
        let keys: Vec<SecretKey> = [0, 1, u32::MAX].into_iter().flat_map(development_keys).collect();
        assert!(keys.iter().all(is_development_key));
        let distinct: std::collections::BTreeSet<_> = keys.iter().map(SecretKey::public).collect();
        assert_eq!(distinct.len(), 6);
        assert!(!is_development_key(&random_key().unwrap()));
    }
}
