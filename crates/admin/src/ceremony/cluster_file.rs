//! The cluster file: the genesis, the cards and all else that a home needs besides its keys.

use crate::ceremony::card::{Card, CardError, PublicKeys, Role};
use crate::ceremony::codes::CONFIGURATION;
use crate::ceremony::document::{FormatError, InvalidFile, has_format};
use crate::ceremony::profile::Profile;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Chain, ChainError, ClientEntry, Genesis, GenesisError, HandOff, ReplicaEntry, codec};
use pbft_os::paths::{PathError, write_file};
use pbft_os::{CodedError, ExitCode, Kind, read_text};
use pbft_services::kv::{Founders, Policy, PolicyError};
use pbft_text::{Limit, ReadError, address_mistake, parse_toml};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

const FORMAT: u32 = 1;
const LIMIT: Limit = Limit { name: "a cluster file", bytes: 16 << 20 };
const HEADER: &str = "# pbft cluster file. It holds no secrets. Read it with pbft ceremony show.";
const KIND: Kind =
    Kind { name: LIMIT.name, private: false, replaces: Some(|start| String::from_utf8_lossy(start).contains(HEADER)) };
/// Whoever combines the cards could search for two files with the same words, which takes 2^96 attempts with 24 bytes.
const FINGERPRINT_BYTES: usize = 24;
/// Base64 digits in a line, few enough to survive mail.
const LINE_DIGITS: usize = 72;

/// The reason why a cluster file is invalid, or cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum ClusterFileError {
    /// The text is unreadable or malformed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The format is not understood.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The text is another kind of file.
    #[error("it is not a cluster file: pbft ceremony combine writes those")]
    NotAClusterFile,
    /// The genesis is invalid.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The hand-offs cannot be decoded.
    #[error("hand_offs is damaged: copy the file again")]
    DamagedHandOffs,
    /// The hand-offs do not follow from the genesis.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The cluster's name has white space other than plain spaces.
    #[error("the cluster's name has a special space, as mail programs insert them: send the file as an attachment")]
    SpecialSpace,
    /// A card is invalid.
    #[error(transparent)]
    Card(#[from] CardError),
    /// The addresses do not match the replicas of the genesis in number.
    #[error("it needs one address for each replica of the genesis: combine the cards again")]
    AddressCount,
    /// Two replicas have this address.
    #[error("two replicas have the address {0:?}: one of them needs a card with another")]
    SharedAddress(String),
    /// An address has this mistake.
    #[error("{0}")]
    Address(String),
    /// The founders' accounts do not make a valid policy.
    #[error("the founders cannot have accounts: {0}")]
    Policy(#[from] PolicyError),
    /// The founders' accounts and the cards do not match.
    #[error("a founder has no account, or an account has no card: combine the cards again")]
    MissingAccount,
    /// This account would get another organisation's client.
    #[error("the account {0} has a client that is not on a card of {0}: combine the cards again")]
    ForeignClient(String),
    /// A signing key is on the cards twice.
    #[error("the {role} of {name} has the key of the {other_role} of {other}: it needs a key of its own")]
    SharedKey {
        /// The organisation that lists the key later.
        name: String,
        /// The key's role there.
        role: Role,
        /// The organisation that lists the key first.
        other: String,
        /// The key's role there.
        other_role: Role,
    },
    /// The cluster uses a key in another role than its card names.
    #[error("the {on_card} of {name} is listed among the {listed}s: combine the cards again")]
    WrongRole {
        /// The key's organisation.
        name: String,
        /// The role on the card.
        on_card: Role,
        /// The role in the cluster.
        listed: Role,
    },
    /// The file cannot be expressed in TOML.
    #[error(transparent)]
    Encode(#[from] toml::ser::Error),
    /// The file cannot be written.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl CodedError for ClusterFileError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Path(error) => error.codes(),
            _ => CONFIGURATION,
        }
    }
}

/// The `host:port` of each replica of the genesis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Addresses {
    /// The addresses that the other replicas use.
    pub for_replicas: Vec<String>,
    /// The addresses that clients use.
    pub for_clients: Vec<String>,
}

impl Addresses {
    /// The addresses of the cards that have a replica.
    pub fn of_cards(cards: &[Card]) -> Self {
        let (for_replicas, for_clients) =
            cards.iter().filter_map(Card::addresses).map(|both| both.map(String::clone).into()).unzip();
        Self { for_replicas, for_clients }
    }
}

/// The description of a cluster that all its organisations confirm.
#[derive(Clone, Debug)]
pub struct ClusterFile {
    /// The genesis, and the hand-offs that were known when the file was written.
    pub chain: Chain,
    /// The kind of network between the replicas.
    pub profile: Profile,
    /// The addresses of the genesis's replicas.
    pub addresses: Addresses,
    /// Oldest first. The cards of former members stay, because evidence against them stays valid.
    pub cards: Vec<Card>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    cluster_format: u32,
    profile: Profile,
    /// Lines of base64.
    hand_offs: Vec<String>,
    addresses: Addresses,
    genesis: Genesis,
    cards: Vec<Card>,
}

impl ClusterFile {
    /// The name of the file in a home.
    pub const FILE: &str = "cluster.toml";

    /// Reads and verifies a cluster file.
    pub fn read(path: &Path) -> Result<Self, InvalidFile<ClusterFileError>> {
        let text = read_text(path, LIMIT).map_err(ClusterFileError::Read);
        text.and_then(|text| Self::parse(&text)).map_err(|error| InvalidFile::new(path, error))
    }

    /// The file that a home has adopted, if any.
    pub fn of_home(home: &Path) -> Result<Option<Self>, InvalidFile<ClusterFileError>> {
        Some(home.join(Self::FILE)).filter(|path| path.exists()).map(|path| Self::read(&path)).transpose()
    }

    /// Parses and verifies a cluster file.
    pub fn parse(text: &str) -> Result<Self, ClusterFileError> {
        if !has_format(text, "cluster_format", FORMAT)? {
            return Err(ClusterFileError::NotAClusterFile);
        }
        let Document { profile, hand_offs, addresses, genesis, cards, .. } = parse_toml(text)?;
        genesis.check()?;
        let hand_offs: Option<Vec<HandOff>> = STANDARD.decode(hand_offs.concat()).ok().and_then(|bytes| codec::decode(&bytes).ok());
        let chain = Chain::new(Arc::new(genesis)).extend(&hand_offs.ok_or(ClusterFileError::DamagedHandOffs)?)?;
        let file = Self { chain, profile, addresses, cards };
        file.check().map(|()| file)
    }

    /// The file's text. Fails if a reader would refuse it.
    pub fn text(&self) -> Result<String, ClusterFileError> {
        self.check()?;
        let digits = STANDARD.encode(codec::encode(&self.chain.hand_offs()));
        let hand_offs = digits.as_bytes().chunks(LINE_DIGITS).map(|line| String::from_utf8_lossy(line).into_owned()).collect();
        let Self { profile, addresses, cards, .. } = self.clone();
        let document = Document { cluster_format: FORMAT, profile, hand_offs, addresses, genesis: self.genesis().clone(), cards };
        Ok(format!("{HEADER}\n{}", toml::to_string_pretty(&document)?))
    }

    /// Writes the file. It replaces only another cluster file.
    pub fn write(&self, path: &Path) -> Result<(), ClusterFileError> {
        Ok(write_file(KIND, path, self.text()?)?)
    }

    /// Adds a card as the newest. If it has a replica of the genesis, its addresses replace that replica's.
    pub fn add(&mut self, card: Card) {
        if let Some(id) = card.member(Role::Replica).and_then(|keys| self.founder_with(keys.signing_key)) {
            let Addresses { for_replicas, for_clients } = Addresses::of_cards(std::slice::from_ref(&card));
            self.addresses.for_replicas.splice(id..=id, for_replicas);
            self.addresses.for_clients.splice(id..=id, for_clients);
        }
        self.cards.retain(|known| *known != card);
        self.cards.push(card);
    }

    /// The id that the genesis gives to a replica's signing key.
    pub fn founder_with(&self, signing_key: PublicKey) -> Option<usize> {
        self.genesis().replicas.iter().position(|entry| entry.signing_key == signing_key)
    }

    /// The cluster's genesis.
    pub fn genesis(&self) -> &Genesis {
        self.chain.head().genesis()
    }

    /// The fingerprint of all that the file says, as words that are easy to tell apart on the telephone.
    pub fn words(&self) -> Vec<String> {
        let cards: Vec<Digest> = self.cards.iter().map(Card::digest).collect();
        let contents = (self.chain.cluster_id(), self.chain.head().digest(), self.profile, &self.addresses, cards);
        let digest = Digest::of("pbft cluster file", &[&codec::encode(&contents)]);
        let words = mnemonic::to_string(digest.as_bytes().split_at(FINGERPRINT_BYTES).0);
        words.split('-').filter(|word| !word.is_empty()).map(str::to_owned).collect()
    }

    fn check(&self) -> Result<(), ClusterFileError> {
        // The name carries settings, which would silently be lost.
        if self.genesis().name.contains(|char: char| char.is_whitespace() && char != ' ') {
            return Err(ClusterFileError::SpecialSpace);
        }
        self.cards.iter().try_for_each(Card::check)?;
        for addresses in [&self.addresses.for_replicas, &self.addresses.for_clients] {
            if addresses.len() != self.genesis().replica_count() {
                return Err(ClusterFileError::AddressCount);
            }
            let mut seen = BTreeSet::new();
            if let Some(address) = addresses.iter().find(|address| !seen.insert(*address)) {
                return Err(ClusterFileError::SharedAddress(address.clone()));
            }
            if let Some(mistake) = addresses.iter().find_map(|address| address_mistake(address)) {
                return Err(ClusterFileError::Address(mistake));
            }
        }
        self.check_roles()?;
        self.check_founders()
    }

    /// Checks that each founder's account gets that founder's client. Whoever combines the cards could otherwise take over an account.
    fn check_founders(&self) -> Result<(), ClusterFileError> {
        let Some(Founders { names, clients }) = Founders::of(self.genesis()) else { return Ok(()) };
        Policy::first(self.genesis())?;
        let has_card = |name: &String| self.cards.iter().any(|card| card.name == *name);
        if names.len() < self.genesis().clients.len() || !names.iter().all(has_card) {
            return Err(ClusterFileError::MissingAccount);
        }
        for (name, client) in names.iter().zip(clients) {
            if self.card_with(client.signing_key.0).is_none_or(|card| card.name != *name) {
                return Err(ClusterFileError::ForeignClient(name.clone()));
            }
        }
        Ok(())
    }

    /// Checks that each signing key has one owner, and that the cluster uses it only in the role that its card names.
    fn check_roles(&self) -> Result<(), ClusterFileError> {
        let mut owners = BTreeMap::new();
        for Card { name, keys, .. } in &self.cards {
            for (&role, member) in keys {
                if let Some((other, other_role)) =
                    owners.insert(member.signing_key, (name, role)).filter(|known| *known != (name, role))
                {
                    return Err(ClusterFileError::SharedKey { name: name.clone(), role, other: other.clone(), other_role });
                }
            }
        }
        for (role, member) in self.members() {
            if let Some(&(name, on_card)) = owners.get(&member.signing_key).filter(|(_, on_card)| *on_card != role) {
                return Err(ClusterFileError::WrongRole { name: name.clone(), on_card, listed: role });
            }
        }
        Ok(())
    }

    /// The current replicas in the order of their ids, the current operators, and the clients of the genesis.
    pub fn members(&self) -> impl Iterator<Item = (Role, PublicKeys)> {
        let Genesis { replicas, operators, clients, .. } = &**self.chain.head().amended();
        let replica = |entry: &ReplicaEntry| {
            (Role::Replica, PublicKeys { signing_key: entry.signing_key, transport_key: entry.transport_key })
        };
        let client = |role| {
            move |entry: &ClientEntry| (role, PublicKeys { signing_key: entry.signing_key.0, transport_key: entry.transport_key })
        };
        replicas
            .iter()
            .map(replica)
            .chain(operators.iter().map(client(Role::Operator)))
            .chain(clients.iter().map(client(Role::Client)))
    }

    /// The addresses of a replica for other replicas and for clients: those that the cluster uses, or else those on its card.
    pub fn addresses_of(&self, signing_key: PublicKey) -> Option<[&String; 2]> {
        let current = self.chain.head();
        if let Some(place) = current.replica_with(signing_key).and_then(|id| current.addresses().get(id.0 as usize)) {
            return Some([place.for_replicas(&self.addresses.for_replicas)?, place.for_clients(&self.addresses.for_clients)?]);
        }
        self.card_with(signing_key).filter(|card| card.role_of(signing_key) == Some(Role::Replica))?.addresses()
    }

    /// The newest card with this signing key.
    pub fn card_with(&self, signing_key: PublicKey) -> Option<&Card> {
        self.cards.iter().rfind(|card| card.role_of(signing_key).is_some())
    }
}
