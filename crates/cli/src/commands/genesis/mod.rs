//! `pbft genesis`: creates and inspects genesis files.

mod ceremony;
mod draft;

pub use ceremony::write_finalised;

use crate::client_home::find_genesis;
use crate::output::{FormatOption, print_table, print_text};
use crate::service_options::{describe_settings, enforced_quota};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{ClientEntry, Genesis, ReplicaEntry};
use pbft_node::ExitCode;
use serde::Serialize;
use std::path::PathBuf;

/// Create a genesis from the participants' public keys, or inspect one.
#[derive(clap::Args)]
pub struct GenesisCommand {
    #[command(subcommand)]
    command: GenesisSubcommand,
}

#[derive(clap::Subcommand)]
enum GenesisSubcommand {
    /// Add the public keys of a replica, client or operator to a draft.
    ///
    /// Each participant generates its own keys and sends the output of `pbft keygen`. Replicas are numbered in the order in which
    /// they are added. The draft is a TOML file; its name and parameters can be edited until it is finalised.
    /// Comments in it are kept. A finalised genesis is never changed.
    #[command(after_help = "Examples:\
            \n  pbft keygen --replica --output home > alpha.toml\
            \n  pbft genesis add draft.toml replica alpha.toml\
            \n  pbft genesis add draft.toml client shop.toml")]
    Add(ceremony::Add),
    /// Validate a draft, write the final genesis, and show the values that participants should compare.
    ///
    /// The key-value store's version and quota are set here, and the cluster id covers them.
    #[command(
        visible_alias = "finalize",
        after_help = "Examples:\
            \n  pbft genesis finalise draft.toml genesis.toml\
            \n  pbft genesis finalise draft.toml genesis.toml --quota-bytes 512MiB"
    )]
    Finalise(ceremony::Finalise),
    /// Show the cluster id, the number of faults tolerated, and the fingerprints of all keys.
    ///
    /// The cluster id is a hash of the whole genesis, so participants with the same id have the same genesis.
    #[command(after_help = "Examples:\n  pbft genesis show net/genesis.toml\n  pbft genesis show --home net/client-0 -o json")]
    Show(Show),
}

#[derive(clap::Args)]
struct Show {
    /// The genesis file.
    #[arg(required_unless_present = "home")]
    file: Option<PathBuf>,
    /// A replica's or client's home that contains genesis.toml.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    cluster_id: Digest,
    name: String,
    test_network: bool,
    n: usize,
    f: usize,
    quorum: usize,
    service: String,
    service_version: u32,
    /// `None` if the service has no quota.
    quota_bytes: Option<u64>,
    replicas: Vec<Keys>,
    clients: Vec<Keys>,
    operators: Vec<Keys>,
}

#[derive(Serialize)]
struct Keys {
    #[serde(skip_serializing_if = "Option::is_none")]
    replica: Option<u32>,
    signing_key: PublicKey,
    transport_key: PublicKey,
    signing_fingerprint: String,
    transport_fingerprint: String,
}

impl GenesisCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            GenesisSubcommand::Add(add) => add.run(),
            GenesisSubcommand::Finalise(finalise) => finalise.run(),
            GenesisSubcommand::Show(show) => {
                let genesis = find_genesis(show.file.as_deref(), show.home.as_deref());
                show.output.format.end(genesis.map(|genesis| (Output::from(&genesis), ExitCode::Yes)), print)
            }
        }
    }
}

impl From<&Genesis> for Output {
    fn from(genesis: &Genesis) -> Self {
        let replica = |(number, entry): (u32, &ReplicaEntry)| Keys::new(Some(number), entry.signing_key, entry.transport_key);
        let client = |entry: &ClientEntry| Keys::new(None, entry.signing_key.0, entry.transport_key);
        Self {
            ok: true,
            cluster_id: genesis.cluster_id(),
            name: genesis.display_name(),
            test_network: genesis.test_network,
            n: genesis.replica_count(),
            f: genesis.max_faulty(),
            quorum: genesis.quorum(),
            service: genesis.service.name.clone(),
            service_version: genesis.service_settings().version,
            quota_bytes: enforced_quota(genesis, genesis.service_settings()),
            replicas: (0..).zip(&genesis.replicas).map(replica).collect(),
            clients: genesis.clients.iter().map(client).collect(),
            operators: genesis.operators.iter().map(client).collect(),
        }
    }
}

impl Keys {
    fn new(replica: Option<u32>, signing_key: PublicKey, transport_key: PublicKey) -> Self {
        let (signing_fingerprint, transport_fingerprint) = (fingerprint(signing_key), fingerprint(transport_key));
        Self { replica, signing_key, transport_key, signing_fingerprint, transport_fingerprint }
    }
}

/// The first 128 bits of a key, in groups that can be read aloud. Finding another key with the same prefix is infeasible.
fn fingerprint(key: PublicKey) -> String {
    let digits = key.to_string();
    grouped(digits.get(..32).unwrap_or(&digits))
}

fn grouped(digits: &str) -> String {
    let digits: Vec<char> = digits.chars().collect();
    digits.chunks(4).map(String::from_iter).collect::<Vec<_>>().join(" ")
}

fn print(output: &Output) {
    let Output { name, n, f, quorum, service, .. } = output;
    let network = if output.test_network {
        "a TEST network: development keys and Byzantine replicas are allowed"
    } else {
        "not a test network"
    };
    print_text(&format!("cluster id  {}", grouped(&output.cluster_id.to_string())));
    print_text(&format!("name        {}, {network}", name.escape_debug()));
    print_text(&format!("replicas    n = {n}, f = {f} may be faulty, a quorum is {quorum}"));
    print_text(&format!(
        "service     {}, {}",
        service.escape_debug(),
        describe_settings(output.service_version, output.quota_bytes)
    ));
    let replicas = output.replicas.iter().map(|keys| (format!("replica {}", keys.replica.unwrap_or_default()), keys));
    let clients = output.clients.iter().enumerate().map(|(number, keys)| (format!("client {number}"), keys));
    let row = |(who, keys): (String, &Keys)| [who, keys.signing_fingerprint.clone(), keys.transport_fingerprint.clone()];
    let operators = output.operators.iter().enumerate().map(|(number, keys)| (format!("operator {number}"), keys));
    print_table(&["member", "signing key", "transport key"], replicas.chain(clients).chain(operators).map(row));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_is_the_beginning_of_the_key_in_groups() {
        let key = PublicKey::from_bytes([0xab; 32]);
        assert_eq!(fingerprint(key), "abab abab abab abab abab abab abab abab");
        assert_eq!(grouped("12345"), "1234 5");
    }
}
