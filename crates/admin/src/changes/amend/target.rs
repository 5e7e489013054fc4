//! The replica that a command names: by its id, which changes when a replica is removed, by its signing key or by its organisation.

use super::id_prefix::{ClientArgument, MIN_KEY_DIGITS, find_by_prefix};
use super::repeat::{Intent, Removals, newest_change};
use crate::ceremony::Names;
use crate::changes::error::Error;
use pbft_crypto::PublicKey;
use pbft_message::{Address, Amendment, Chain, Change, Configuration, ReplicaEntry, ReplicaId};
use std::str::FromStr;

/// A replica, after any name has been looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// An id in the current epoch.
    Id(ReplicaId),
    /// A signing key, or its first digits.
    Key(String),
}

/// The replica that a signing key belongs to.
enum Found<'a> {
    Member(ReplicaId),
    /// The key has left the cluster in this change.
    Left(&'a Change),
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text.parse(), text.parse()) {
            (_, Ok(ClientArgument::Key(key))) => Ok(Self::Key(key.to_string())),
            (_, Ok(ClientArgument::Prefix(digits))) => Ok(Self::Key(digits)),
            (Ok(id), _) => Ok(Self::Id(ReplicaId(id))),
            _ => Err(format!(
                "expected an organisation's name, a replica's id, or at least the first {MIN_KEY_DIGITS} digits of its signing key"
            )),
        }
    }
}

impl Target {
    /// Reads an id, a key or an organisation's name. An id or a key takes precedence, so that no organisation can capture another's
    /// replica by its choice of name.
    pub fn resolve(text: &str, chain: &Chain, names: &Names) -> Result<Self, Error> {
        text.parse().or_else(|_| Self::of_organisation(text, chain, names))
    }

    /// The organisation's replica, or its last one if it has left, so that a command can be repeated.
    pub fn of_organisation(name: &str, chain: &Chain, names: &Names) -> Result<Self, Error> {
        let names = names.following(chain);
        for configuration in chain.head().history() {
            let keys = configuration.amended().replicas.iter().map(|entry| entry.signing_key);
            let own: Vec<PublicKey> = keys.filter(|key| names.of_key(*key).as_deref() == Some(name)).collect();
            match own.as_slice() {
                [] => {}
                [key] => return Ok(Self::Key(key.to_string())),
                _ => return Err(Error::SeveralReplicas(name.to_owned())),
            }
        }
        Err(Error::NoReplicaOf(name.to_owned(), MIN_KEY_DIGITS))
    }

    /// The replica's id in the current epoch.
    pub fn current_id(&self, chain: &Chain) -> Result<ReplicaId, Error> {
        match self {
            Self::Id(replica) => Ok(*replica),
            Self::Key(digits) => match find(digits, chain)? {
                Found::Member(replica) => Ok(replica),
                Found::Left(change) => Err(has_left(digits, change)),
            },
        }
    }

    /// Decides what removing this replica means.
    pub fn removal(&self, chain: &Chain, removals: &Removals) -> Result<Intent, Error> {
        match self {
            Self::Id(replica) => Intent::of_removal(*replica, chain, removals),
            Self::Key(digits) => match find(digits, chain)? {
                Found::Member(replica) => Ok(Intent::Make(Amendment::RemoveReplica { replica })),
                Found::Left(change @ Change { amendment: Amendment::RemoveReplica { .. }, .. }) => Ok(Intent::Done(change.clone())),
                Found::Left(change) => Err(has_left(digits, change)),
            },
        }
    }

    /// Decides what giving this replica's place to `keys` means. Without an `address`, the new replica takes over the old one's.
    pub fn replacement(
        &self,
        keys: ReplicaEntry,
        address: Option<Address>,
        chain: &Chain,
        removals: &Removals,
    ) -> Result<Intent, Error> {
        let amendment = Amendment::ReplaceReplica { replica: self.id_for(&keys, chain)?, keys, address };
        if let Self::Id(_) = self {
            removals.check_id(&amendment, chain)?;
        }
        Ok(Intent::of(amendment, chain))
    }

    /// Decides what rotating this replica's keys means. `maker` is the signing key of the replica that made `keys`, if known.
    ///
    /// Keys that another replica has made are refused: this one would retire, because it does not hold them.
    pub fn rotation(
        &self,
        keys: ReplicaEntry,
        maker: Option<PublicKey>,
        chain: &Chain,
        removals: &Removals,
    ) -> Result<Intent, Error> {
        let replica = self.id_for(&keys, chain)?;
        if let Some(maker) = maker.filter(|_| !chain.head().has_listed(keys.signing_key)) {
            let owner = chain.head().replica_with(maker);
            if owner != Some(replica) {
                return Err(Error::ForeignKeys { replica, owner });
            }
        }
        self.replacement(keys, None, chain, removals)
    }

    /// The id that `new_keys` are to take over. If they have already done so, it is the id at that time.
    pub fn id_for(&self, new_keys: &ReplicaEntry, chain: &Chain) -> Result<ReplicaId, Error> {
        match self {
            Self::Id(replica) => Ok(*replica),
            Self::Key(digits) => match find(digits, chain)? {
                Found::Member(replica) => Ok(replica),
                Found::Left(Change { amendment: Amendment::ReplaceReplica { replica, keys, .. }, .. }) if keys == new_keys => {
                    Ok(*replica)
                }
                Found::Left(change) => Err(has_left(digits, change)),
            },
        }
    }
}

/// A replica's addresses for its peers and, if that differs, for clients. Fails if a replica other than `own` is known to have the
/// first. `configured` holds the addresses of the genesis's replicas.
pub fn announced_address(
    replicas: &str,
    clients: Option<&str>,
    current: &Configuration,
    configured: &[String],
    own: Option<ReplicaId>,
) -> Result<Address, Error> {
    let replicas = replicas.to_owned();
    for (id, address) in (0..).map(ReplicaId).zip(current.addresses()) {
        if Some(id) != own && [address.for_replicas(configured), address.for_clients(configured)].contains(&Some(&replicas)) {
            return Err(Error::AddressInUse(replicas, id));
        }
    }
    Ok(Address::Announced { clients: clients.unwrap_or(&replicas).to_owned(), replicas })
}

fn find<'a>(digits: &str, chain: &'a Chain) -> Result<Found<'a>, Error> {
    let unknown = || Error::UnknownReplica(digits.to_owned());
    // The history starts with the newest epoch, so this finds the last one that lists the key.
    let listed = chain.head().history().flat_map(|configuration| {
        let members = configuration.amended();
        members.replica_ids().zip(&members.replicas).map(|(id, entry)| (entry.signing_key, id, configuration.epoch()))
    });
    let (_, replica, epoch) = find_by_prefix(listed, |(key, ..)| -> PublicKey { *key }, digits)?.ok_or_else(unknown)?;
    Ok(newest_change(chain, |change| change.epoch == epoch).map_or(Found::Member(replica), Found::Left))
}

fn has_left(digits: &str, change: &Change) -> Error {
    let digits = digits.to_owned();
    let epoch = change.epoch.0.saturating_add(1);
    match &change.amendment {
        Amendment::ReplaceReplica { keys, .. } => Error::KeyReplaced { digits, successor: keys.signing_key, epoch },
        _ => Error::KeyRemoved(digits, epoch),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_number_is_an_id_and_eight_digits_are_a_key() {
        assert_eq!("4".parse(), Ok(Target::Id(ReplicaId(4))));
        assert_eq!("12345678".parse(), Ok(Target::Key("12345678".to_owned())));
        assert_eq!("3F9A 01bc".parse(), Ok(Target::Key("3f9a01bc".to_owned())));
        assert!(["3f9a", "-1", ""].iter().all(|text| text.parse::<Target>().is_err()));
    }
}
