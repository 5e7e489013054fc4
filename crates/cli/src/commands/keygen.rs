//! `pbft keygen`: generates the signing and transport keys of a replica or client.

use super::join::{ask, print_notice};
use crate::replica_key::ReplicaKey;
use pbft_admin::ceremony::PublicKeys;
use pbft_admin::ceremony::join::{HomeFiles, Listen};
use pbft_admin::ceremony::keys::{development_keys, key_files, random_key};
use pbft_admin::ceremony::newcomer::Newcomer;
use pbft_client::command::client_home::local_chain;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, escape_path, print_stderr, print_text};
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
        let newcomer = Newcomer::check(&self.output, self.replica)?;
        let keys = match &self.join {
            Some(like) => newcomer.join([&signing, &transport], like, &self.files_like(like)?)?,
            None => newcomer.create([&signing, &transport])?,
        };
        Ok(Output { ok: true, keys, files: key_files(&self.output), insecure: signing.is_development() })
    }

    fn files_like(&self, like: &Path) -> Result<HomeFiles, Failure> {
        let chain = local_chain(like)?;
        if !self.replica {
            return Ok(HomeFiles::for_client(like, chain, print_notice)?);
        }
        let listen = Listen { replicas: self.listen, clients: self.listen_clients };
        Ok(HomeFiles::for_replica(like, chain, listen, || ask(like).ok(), print_notice)?)
    }
}

fn show(output: &Output) {
    let [signing, transport] = output.files.each_ref().map(|file| escape_path(file));
    print_text(&output.keys.to_string());
    print_stderr(&format!("The secret keys are in {signing} and {transport}: keep them private."));
    if output.insecure {
        print_stderr("INSECURE: anyone can generate these keys. Only test networks accept them.");
    }
}
