//! `pbft evidence list`: fetches and verifies the replicas' evidence, and saves it to files.

use super::item::{Item, print_items};
use pbft_ceremony::Names;
use pbft_command::client_home::{ClientOptions, Cluster};
use pbft_command::failure::Failure;
use pbft_command::output::{print_stderr, print_text};
use pbft_diagnosis::evidence::{self, Proof, file, one_per_offence};
use pbft_message::Chain;
use pbft_options::home_names;
use pbft_process::ExitCode;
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
        self.options
            .format
            .end(write_all(&folder, &proofs, &home_names(&self.options.home)).map(|items| (items, ExitCode::Yes)), |items| {
                show(items, &proofs, &chain)
            })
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

fn show(items: &[Item], proofs: &[Proof], chain: &Chain) {
    if items.is_empty() {
        return print_text("no evidence: no reachable replica has detected misbehaviour");
    }
    print_items(items);
    for key in proofs.iter().filter_map(Proof::accused_key).collect::<BTreeSet<_>>() {
        print_text(&match chain.head().replica_with(key) {
            None => format!("The replica with key {} is no longer a member.", key.short()),
            Some(replica) => format!(
                "To evict replica {replica}, pass it to an organisation that has run pbft ceremony card:\n  \
                 pbft member replace {replica} --with CARD --post --home OPERATOR\n\
                 If you still trust its owner, the owner can stop it and give it new keys:\n  \
                 pbft member restore {replica} --home OPERATOR"
            ),
        });
    }
}
