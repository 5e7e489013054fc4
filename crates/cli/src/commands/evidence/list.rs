//! `pbft evidence list`: fetches and verifies the replicas' evidence, and saves it to files.

use super::{Item, print_items};
use pbft_ceremony::Names;
use pbft_command::client_home::{ClientOptions, Cluster};
use pbft_command::failure::Failure;
use pbft_command::output::{print_stderr, print_text};
use pbft_diagnosis::evidence::{Proof, file};
use pbft_message::{Chain, Epoch, Lie};
use pbft_options::home_names;
use pbft_process::ExitCode;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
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

/// Fetches evidence of all epochs from all reachable replicas, and returns the distinct valid proofs.
pub async fn collect(cluster: &Cluster) -> Result<Vec<Proof>, Failure> {
    match cluster.client.wait_for_quorum(cluster.timeout).await {
        Err(error) if cluster.client.connected().is_empty() => return Err(cluster.failure(&error)),
        _ => {} // proofs are verified locally, so one replica is enough
    }
    cluster.client.refresh_chain(cluster.timeout).await;
    // Allow the full timeout: a proof can be as large as a batch, and the link may be slow.
    let (current, chain) = (cluster.client.evidence(cluster.timeout).await, cluster.client.chain());
    let current =
        current.into_iter().map(|(replica, pieces)| (replica, pieces.into_iter().map(|piece| (chain.epoch(), piece)).collect()));
    let mut found = BTreeMap::new();
    for (replica, pieces) in cluster.client.past_evidence(cluster.timeout).await.into_iter().chain(current) {
        for (epoch, piece) in pieces {
            let Entry::Vacant(entry) = found.entry(piece.id()) else { continue };
            match Proof::verify(&chain, epoch, piece) {
                Ok(proof) => drop(entry.insert(proof)),
                Err(invalid) => print_stderr(&format!("pbft: replica {replica} sent invalid evidence: {invalid}")),
            }
        }
    }
    let mut proofs: Vec<Proof> = found.into_values().collect();
    proofs.sort_by_key(|proof| (proof.chain.epoch(), proof.evidence.accused()));
    Ok(proofs)
}

/// Keeps one proof per offence, matching the count in `pbft status`. Replicas may hold different proofs of the same offence.
fn one_per_offence(proofs: Vec<Proof>) -> Vec<Proof> {
    let mut known: BTreeSet<(Epoch, Lie)> = BTreeSet::new();
    proofs.into_iter().filter(|proof| known.insert((proof.chain.epoch(), proof.evidence.lie()))).collect()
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
