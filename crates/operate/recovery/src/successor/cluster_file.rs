//! The cluster file with which the organisations adopt a successor.

use crate::public_keys::KeysFile;
use pbft_ceremony::profile::Profile;
use pbft_ceremony::{Addresses, Card, ClusterFile};
use pbft_command::client_home::read_client_home;
use pbft_command::failure::Failure;
use pbft_message::{Chain, Genesis};
use std::path::Path;
use std::sync::Arc;

/// Combines the new replicas' cards with those that `home` knows. Returns `None` if a replica has no card, and so no address.
pub fn of_successor(successor: &Genesis, replicas: &[KeysFile], home: &Path) -> Result<Option<ClusterFile>, Failure> {
    let Some(new_cards) = replicas.iter().map(|file| file.card.clone()).collect::<Option<Vec<Card>>>() else { return Ok(None) };
    let (profile, cards) = match ClusterFile::of_home(home)? {
        Some(earlier) => (earlier.profile, earlier.cards),
        None => (read_client_home(home).map_or(Profile::Wan, |home| Profile::like(home.network)), Vec::new()),
    };
    let (chain, addresses) = (Chain::new(Arc::new(successor.clone())), Addresses::of_cards(&new_cards));
    let mut file = ClusterFile { chain, profile, addresses, cards };
    new_cards.into_iter().for_each(|card| file.add(card));
    file.text()?;
    Ok(Some(file))
}
