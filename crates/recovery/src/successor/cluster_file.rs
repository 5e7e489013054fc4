//! The cluster file with which the organisations adopt a successor.

use crate::error::Error;
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::ceremony::{Addresses, Card, ClusterFile};
use pbft_message::{Chain, Genesis, ReplicaEntry};
use std::path::Path;
use std::sync::Arc;

/// A replica of the successor.
#[derive(Clone, Debug)]
pub struct NewReplica {
    /// Its public keys, which the lost cluster must never have used.
    pub keys: ReplicaEntry,
    /// Its organisation's card, which gives its addresses.
    pub card: Option<Card>,
}

/// Combines the new replicas' cards with those that `home` knows. Returns `None` if a replica has no card, and so no address.
pub fn of_successor(
    successor: &Genesis,
    replicas: &[NewReplica],
    home: &Path,
    profile: Profile,
) -> Result<Option<ClusterFile>, Error> {
    let Some(new_cards) = replicas.iter().map(|replica| replica.card.clone()).collect::<Option<Vec<Card>>>() else {
        return Ok(None);
    };
    let (profile, cards) = match ClusterFile::of_home(home)? {
        Some(earlier) => (earlier.profile, earlier.cards),
        None => (profile, Vec::new()),
    };
    let (chain, addresses) = (Chain::new(Arc::new(successor.clone())), Addresses::of_cards(&new_cards));
    let mut file = ClusterFile { chain, profile, addresses, cards };
    new_cards.into_iter().for_each(|card| file.add(card));
    file.text()?;
    Ok(Some(file))
}
