//! The names of the organisations that own the signing keys, for display.
//!
//! They come from the cluster file that the home's owner has adopted, and never from a replica, which could claim any name.

use super::cluster_file::ClusterFile;
use crate::output::print_warning;
use pbft_crypto::PublicKey;
use pbft_files::parent_directory;
use pbft_message::{Genesis, ReplicaId};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<PublicKey, String>);

impl Names {
    /// The names that a home knows. A damaged file gives only a warning, because every command works without names.
    pub fn of_home(home: &Path) -> Self {
        let file = ClusterFile::of_home(home).inspect_err(|failure| print_warning(&format!("no names are shown: {failure}")));
        let cards = file.iter().flatten().flat_map(|file| &file.cards);
        Self(cards.flat_map(|card| card.keys.values().map(|member| (member.signing_key, card.name.clone()))).collect())
    }

    /// The names in `home`, or else in the home that holds the genesis file. A cluster file outside a home was never confirmed.
    pub fn find(genesis: Option<&Path>, home: Option<&Path>) -> Self {
        let beside_genesis = genesis.map(parent_directory).filter(|directory| directory.join("config.toml").exists());
        home.or(beside_genesis).map(Self::of_home).unwrap_or_default()
    }

    pub fn of_key(&self, signing_key: PublicKey) -> Option<String> {
        self.0.get(&signing_key).cloned()
    }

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

/// Formats an id or a key with its owner's name, as in `2 (gamma)`.
pub fn with_name(subject: impl Display, name: Option<&str>) -> String {
    name.map_or_else(|| subject.to_string(), |name| format!("{subject} ({name})"))
}
