//! Fetches the evidence that the replicas hold.

use super::proof::Proof;
use pbft_client::{Client, ClientError};
use pbft_message::{Epoch, Invalid, Lie, ReplicaId};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Fetches evidence of all epochs from all reachable replicas, and returns the distinct valid proofs.
///
/// Each step may take `timeout`. `on_invalid` is called with the sender of each invalid piece. Fails only if no replica is reachable.
pub async fn collect(
    client: &Client,
    timeout: Duration,
    mut on_invalid: impl FnMut(ReplicaId, Invalid),
) -> Result<Vec<Proof>, ClientError> {
    match client.wait_for_quorum(timeout).await {
        Err(error) if client.connected().is_empty() => return Err(error),
        _ => {} // proofs are verified locally, so one replica is enough
    }
    client.refresh_chain(timeout).await;
    // Allow the full timeout: a proof can be as large as a batch, and the link may be slow.
    let (current, chain) = (client.evidence(timeout).await, client.chain());
    let current =
        current.into_iter().map(|(replica, pieces)| (replica, pieces.into_iter().map(|piece| (chain.epoch(), piece)).collect()));
    let mut found = BTreeMap::new();
    for (replica, pieces) in client.past_evidence(timeout).await.into_iter().chain(current) {
        for (epoch, piece) in pieces {
            let Entry::Vacant(entry) = found.entry(piece.id()) else { continue };
            match Proof::verify(&chain, epoch, piece) {
                Ok(proof) => drop(entry.insert(proof)),
                Err(invalid) => on_invalid(replica, invalid),
            }
        }
    }
    let mut proofs: Vec<Proof> = found.into_values().collect();
    proofs.sort_by_key(|proof| (proof.chain.epoch(), proof.evidence.accused()));
    Ok(proofs)
}

/// Keeps one proof per offence, matching the count in `pbft status`. Replicas may hold different proofs of the same offence.
pub fn one_per_offence(proofs: Vec<Proof>) -> Vec<Proof> {
    let mut known: BTreeSet<(Epoch, Lie)> = BTreeSet::new();
    proofs.into_iter().filter(|proof| known.insert((proof.chain.epoch(), proof.evidence.lie()))).collect()
}
