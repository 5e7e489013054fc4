//! The names of the organisations that own the signing keys, for display.
//!
//! They come from the cluster file that the home's owner has adopted, and from the operators' signatures on later changes. They never
//! come from a replica, which could claim any name.

use crate::ceremony::cluster_file::{ClusterFile, ClusterFileError};
use crate::ceremony::document::InvalidFile;
use pbft_crypto::PublicKey;
use pbft_message::{Amendment, Approval, Chain, Genesis, ReplicaId};
use pbft_os::parent_directory;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

/// The owner's name for each signing key.
#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<PublicKey, String>);

impl Names {
    /// The names that a home knows. It knows none unless it has adopted a cluster file.
    pub fn of_home(home: &Path) -> Result<Self, InvalidFile<ClusterFileError>> {
        Ok(ClusterFile::of_home(home)?.map(|file| Self::of_file(&file)).unwrap_or_default())
    }

    /// The names that follow from a cluster file's cards and hand-offs.
    pub fn of_file(file: &ClusterFile) -> Self {
        let on_cards = file.cards.iter().flat_map(|card| card.keys.values().map(|member| (member.signing_key, card.name.clone())));
        Self::from_iter(on_cards).following(&file.chain)
    }

    /// Passes a replica's name on to its new keys if its own organisation has signed the replacement, unless a card has those keys.
    #[must_use]
    pub fn following(&self, chain: &Chain) -> Self {
        let mut names = self.clone();
        let configurations = Vec::from_iter(chain.head().history());
        for (before, hand_off) in configurations.into_iter().rev().zip(chain.hand_offs()) {
            let Amendment::ReplaceReplica { replica, keys, .. } = &hand_off.change.change.amendment else { continue };
            let Some(owner) = names.of_replica(before.amended(), *replica) else { continue };
            if names.has_signed(&owner, &hand_off.change.approvals) {
                names.0.entry(keys.signing_key).or_insert(owner);
            }
        }
        names
    }

    /// Whether one of these verified approvals is the organisation's.
    fn has_signed(&self, organisation: &str, approvals: &[Approval]) -> bool {
        approvals.iter().any(|approval| self.0.get(&approval.operator.0).is_some_and(|name| name == organisation))
    }

    /// The names in `home`, or else in the home that holds the genesis file. A cluster file outside a home was never confirmed.
    pub fn find(genesis: Option<&Path>, home: Option<&Path>) -> Result<Self, InvalidFile<ClusterFileError>> {
        let beside_genesis = genesis.map(parent_directory).filter(|directory| directory.join("config.toml").exists());
        home.or(beside_genesis).map_or_else(|| Ok(Self::default()), Self::of_home)
    }

    /// The owner of a signing key.
    pub fn of_key(&self, signing_key: PublicKey) -> Option<String> {
        self.0.get(&signing_key).cloned()
    }

    /// All signing keys of an organisation, whatever their role, and whether or not the cluster has them.
    pub fn keys_of(&self, organisation: &str) -> Vec<PublicKey> {
        self.0.iter().filter(|(_, name)| *name == organisation).map(|(key, _)| *key).collect()
    }

    /// Whether any key belongs to this organisation.
    pub fn has_organisation(&self, name: &str) -> bool {
        self.0.values().any(|known| known == name)
    }

    /// The owner of a replica among these members.
    pub fn of_replica(&self, members: &Genesis, replica: ReplicaId) -> Option<String> {
        self.of_key(members.replica(replica)?.signing_key)
    }

    /// Adds the owner's name after each signing key in a line.
    pub fn annotate(&self, line: &str) -> String {
        let annotate = |word: &str| {
            let (digits, punctuation) = word.split_at(word.trim_end_matches([',', '.']).len());
            with_name(digits, digits.parse().ok().and_then(|key| self.of_key(key)).as_deref()) + punctuation
        };
        line.split(' ').map(annotate).collect::<Vec<_>>().join(" ")
    }
}

impl FromIterator<(PublicKey, String)> for Names {
    fn from_iter<T: IntoIterator<Item = (PublicKey, String)>>(names: T) -> Self {
        Self(names.into_iter().collect())
    }
}

/// Formats an id or a key with its owner's name, as in `2 (gamma)`.
pub fn with_name(subject: impl Display, name: Option<&str>) -> String {
    name.map_or_else(|| subject.to_string(), |name| format!("{subject} ({name})"))
}
