//! The replica that a command names: by its id, which changes when a replica is removed, by its signing key or by its organisation.

use crate::id_prefix::{ClientArgument, MIN_KEY_DIGITS, find_by_prefix};
use crate::membership::repeat::{Intent, Removals};
use pbft_ceremony::{Names, parse_name};
use pbft_command::failure::Failure;
use pbft_crypto::PublicKey;
use pbft_diagnosis::submit_change::newest_change;
use pbft_message::{Amendment, Chain, Change, ReplicaEntry, ReplicaId};
use pbft_options::home_names;
use pbft_process::ExitCode;
use std::path::Path;
use std::str::FromStr;

/// A replica on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaArgument(String);

/// A replica, after any name has been looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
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

impl FromStr for ReplicaArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if parse_name(text).is_err() {
            text.parse::<Target>()?;
        }
        Ok(Self(text.to_owned()))
    }
}

impl ReplicaArgument {
    /// An id or a key takes precedence, so that no organisation can capture another's replica by its choice of name.
    pub fn resolve(&self, chain: &Chain, home: &Path) -> Result<Target, Failure> {
        self.0.parse().or_else(|_| Target::of_organisation(&self.0, chain, &home_names(home)))
    }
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
    /// The organisation's replica, or its last one if it has left, so that a command can be repeated.
    pub fn of_organisation(name: &str, chain: &Chain, names: &Names) -> Result<Self, Failure> {
        let names = names.following(chain);
        for configuration in chain.head().history() {
            let keys = configuration.amended().replicas.iter().map(|entry| entry.signing_key);
            let own: Vec<PublicKey> = keys.filter(|key| names.of_key(*key).as_deref() == Some(name)).collect();
            match own.as_slice() {
                [] => {}
                [key] => return Ok(Self::Key(key.to_string())),
                _ => {
                    return Err(Failure::new(
                        ExitCode::Usage,
                        "Ambiguous",
                        format!("{name} runs several replicas: give a signing key"),
                    ));
                }
            }
        }
        let message = format!(
            "this home knows no replica of {name}: give a name or id from pbft member list, or {MIN_KEY_DIGITS} digits of a key"
        );
        Err(Failure::new(ExitCode::Usage, "Usage", message))
    }

    /// The replica's id in the current epoch.
    pub fn current_id(&self, chain: &Chain) -> Result<ReplicaId, Failure> {
        match self {
            Self::Id(replica) => Ok(*replica),
            Self::Key(digits) => match find(digits, chain)? {
                Found::Member(replica) => Ok(replica),
                Found::Left(change) => Err(has_left(digits, change)),
            },
        }
    }

    /// Decides what removing this replica means.
    pub fn removal(&self, chain: &Chain, removals: &Removals) -> Result<Intent, Failure> {
        match self {
            Self::Id(replica) => Intent::of_removal(*replica, chain, removals),
            Self::Key(digits) => match find(digits, chain)? {
                Found::Member(replica) => Ok(Intent::Make(Amendment::RemoveReplica { replica })),
                Found::Left(change @ Change { amendment: Amendment::RemoveReplica { .. }, .. }) => Ok(Intent::Done(change.clone())),
                Found::Left(change) => Err(has_left(digits, change)),
            },
        }
    }

    /// Decides what an amendment that replaces this replica means.
    pub fn replacement(&self, amendment: Amendment, chain: &Chain, removals: &Removals) -> Result<Intent, Failure> {
        if let Self::Id(_) = self {
            removals.check_id(&amendment, chain)?;
        }
        Ok(Intent::of(amendment, chain))
    }

    /// The id that `new_keys` are to take over. If they have already done so, it is the id at that time.
    pub fn id_for(&self, new_keys: &ReplicaEntry, chain: &Chain) -> Result<ReplicaId, Failure> {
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

fn find<'a>(digits: &str, chain: &'a Chain) -> Result<Found<'a>, Failure> {
    let unknown = || unknown_replica(format!("no replica's signing key begins with {digits}"));
    // The history starts with the newest epoch, so this finds the last one that lists the key.
    let listed = chain.head().history().flat_map(|configuration| {
        let members = configuration.amended();
        members.replica_ids().zip(&members.replicas).map(|(id, entry)| (entry.signing_key, id, configuration.epoch()))
    });
    let (_, replica, epoch) = find_by_prefix(listed, |(key, ..)| -> PublicKey { *key }, digits)?.ok_or_else(unknown)?;
    Ok(newest_change(chain, |change| change.epoch == epoch).map_or(Found::Member(replica), Found::Left))
}

fn has_left(digits: &str, change: &Change) -> Failure {
    let epoch = change.epoch.0.saturating_add(1);
    unknown_replica(match &change.amendment {
        Amendment::ReplaceReplica { keys, .. } => format!("key {digits} was replaced by {} in epoch {epoch}", keys.signing_key),
        _ => format!("the replica with key {digits} was removed in the change to epoch {epoch}"),
    })
}

fn unknown_replica(cause: String) -> Failure {
    Failure::new(ExitCode::Refused, "UnknownReplica", format!("{cause}: see pbft member list. Nothing was changed"))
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
