//! `pbft evidence list`: fetches and verifies the replicas' evidence, and saves it to files.

use super::{Item, file, print_items};
use crate::client_home::{ClientOptions, Cluster};
use crate::failure::Failure;
use crate::output::{print_stderr, print_text};
use pbft_crypto::Digest;
use pbft_message::{Authenticator, Evidence, Lie};
use pbft_node::ExitCode;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
pub struct List {
    /// Directory for the evidence files. Defaults to `evidence` in the client's home.
    #[arg(long, value_name = "DIR")]
    output_dir: Option<PathBuf>,
    #[command(flatten)]
    options: ClientOptions,
}

impl List {
    pub fn run(self) -> ExitCode {
        let folder = self.output_dir.clone().unwrap_or_else(|| self.options.home.join("evidence"));
        let found = self.options.run(|cluster| async {
            let id = cluster.genesis.cluster_id();
            Ok((id, collect(cluster).await?))
        });
        let found = found.and_then(|(id, evidence)| write_all(&folder, id, &one_per_offence(evidence)));
        self.options.format.end(found.map(|items| (items, ExitCode::Yes)), |items| show(items))
    }
}

/// Fetches evidence from all reachable replicas and returns the distinct valid proofs.
pub async fn collect(cluster: Cluster) -> Result<Vec<Evidence>, Failure> {
    match cluster.client.wait_for_quorum(cluster.timeout).await {
        Err(error) if cluster.client.connected().is_empty() => return Err(cluster.failure(&error)),
        _ => {} // proofs are verified locally, so one replica is enough
    }
    let authenticator = Authenticator::new(cluster.genesis.clone());
    let mut found = BTreeMap::new();
    // Allow the full timeout: a proof can be as large as a batch, and the link may be slow.
    for (replica, pieces) in cluster.client.evidence(cluster.timeout).await {
        for piece in pieces {
            let id = piece.id();
            if found.contains_key(&id) {
                continue;
            }
            match authenticator.verify_evidence(piece.clone()) {
                Ok(_) => drop(found.insert(id, piece)),
                Err(invalid) => print_stderr(&format!("pbft: replica {replica} sent invalid evidence: {invalid}")),
            }
        }
    }
    let mut evidence: Vec<Evidence> = found.into_values().collect();
    evidence.sort_by_key(Evidence::accused);
    Ok(evidence)
}

/// Keeps one proof per offence, matching the count in `pbft status`. Replicas may hold different proofs of the same offence.
fn one_per_offence(evidence: Vec<Evidence>) -> Vec<Evidence> {
    let mut known: BTreeSet<Lie> = BTreeSet::new();
    evidence.into_iter().filter(|piece| known.insert(piece.lie())).collect()
}

fn write_all(folder: &Path, cluster: Digest, evidence: &[Evidence]) -> Result<Vec<Item>, Failure> {
    evidence.iter().map(|piece| Ok(Item::new(piece, Some(file::write_into(folder, cluster, piece)?)))).collect()
}

fn show(items: &[Item]) {
    if items.is_empty() {
        return print_text("no evidence: no reachable replica has detected misbehaviour");
    }
    print_items(items);
}
