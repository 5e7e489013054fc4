//! `pbft evidence list`: fetches and verifies the replicas' evidence, and saves it to files.

use super::item::{Item, print_items};
use pbft_admin::ceremony::Names;
use pbft_admin::diagnosis::evidence::{self, Proof, file, one_per_offence};
use pbft_admin::options::home_names;
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_crypto::PublicKey;
use pbft_message::{Chain, ClientId, Configuration, MIN_REPLICAS};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_stderr, print_text};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
pub struct List {
    /// Directory for the evidence files. Defaults to `evidence` in the client's home.
    #[arg(long = "output", value_name = "DIR")]
    output_dir: Option<PathBuf>,
    #[command(flatten)]
    options: ClientOptions,
}

impl List {
    pub fn run(self) -> ExitCode {
        let folder = self.output_dir.clone().unwrap_or_else(|| self.options.home.join("evidence"));
        let found = self.options.run(|cluster| async move { Ok((collect(&cluster).await?, cluster.client.chain())) });
        let (proofs, chain) = match found {
            Ok((proofs, chain)) => (one_per_offence(proofs), chain),
            Err(failure) => return self.options.format.fail(&failure),
        };
        let names = home_names(&self.options.home);
        let written = write_all(&folder, &proofs, &names).map(|items| (items, ExitCode::Yes));
        self.options.format.end(written, |items| show(items, &proofs, &chain, &names))
    }
}

/// Collects the valid proofs, and names each replica that sends an invalid one.
pub async fn collect(cluster: &Cluster) -> Result<Vec<Proof>, Failure> {
    let warn = |replica, invalid| print_stderr(&format!("pbft: replica {replica} sent invalid evidence: {invalid}"));
    evidence::collect(&cluster.client, cluster.timeout, warn).await.map_err(|error| cluster.failure(&error))
}

fn write_all(folder: &Path, proofs: &[Proof], names: &Names) -> Result<Vec<Item>, Failure> {
    proofs.iter().map(|proof| Ok(Item::new(proof, names, Some(file::write_into(folder, proof)?)))).collect()
}

fn show(items: &[Item], proofs: &[Proof], chain: &Chain, names: &Names) {
    if items.is_empty() {
        return print_text("no evidence: no reachable replica has detected misbehaviour");
    }
    print_items(items);
    let names = names.following(chain);
    for key in proofs.iter().filter_map(Proof::accused_key).collect::<BTreeSet<_>>() {
        print_text(&advice(key, chain.head(), &names));
    }
}

/// The next steps against the owner of a key that has lied.
fn advice(key: PublicKey, current: &Configuration, names: &Names) -> String {
    let owner = names.of_key(key);
    let Some(replica) = current.replica_with(key) else {
        let left = format!("The replica with key {} is no longer a member.", key.short());
        let Some(name) = owner else { return left };
        if !names.keys_of(&name).into_iter().any(|key| current.is_operator(ClientId(key))) {
            return left;
        }
        return format!(
            "{left}\nIts organisation still has an operator key. To remove that, its clients and its account:\n  \
             pbft organisation expel {name} --post --home OPERATOR"
        );
    };
    let mut lines = Vec::new();
    if let Some(name) = owner {
        lines.push(format!("To evict replica {replica}, expel {name}: one proposal removes its replica, operator key,"));
        lines.push("clients and account. To put another organisation in its place:".to_owned());
        lines.push(format!("  pbft organisation replace {name} --with CARD --post --home OPERATOR"));
        if current.amended().replica_count() > MIN_REPLICAS {
            lines.push("To go on without a newcomer:".to_owned());
            lines.push(format!("  pbft organisation expel {name} --post --home OPERATOR"));
        } else {
            lines.push(format!(
                "A cluster needs {MIN_REPLICAS} replicas. Until you have a newcomer, you can remove all but the replica:"
            ));
            lines.push(format!("  pbft organisation expel {name} --keep-replica --post --home OPERATOR"));
        }
        lines.push("To replace only the replica, so that its organisation keeps its other powers:".to_owned());
    } else {
        lines.push(format!(
            "To evict replica {replica}, give its place to a new one. Its owner keeps any operator key and clients:"
        ));
    }
    lines.push(format!("  pbft member replace {replica} --with CARD --post --home OPERATOR"));
    lines.push("If you still trust its owner, the owner can stop the replica and give it new keys:".to_owned());
    lines.push(format!("  pbft member restore {replica} --home OPERATOR"));
    lines.push("OPERATOR is the folder with your operator's keys. CARD is the file with the newcomer's public keys:".to_owned());
    lines.push("pbft organisation replace --help shows how to make it. Nothing changes until enough operators".to_owned());
    lines.push("have run pbft proposal approve.".to_owned());
    lines.join("\n")
}
