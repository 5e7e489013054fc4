//! A card: an organisation's name, its replica's addresses, and its public keys for each role.
//!
//! Every signing key on a card signs the whole card. Nobody can therefore change a role or an address on the way, or put another
//! organisation's signing key on their own card.

use crate::ceremony::codes::CONFIGURATION;
use crate::ceremony::document::{FormatError, InvalidFile, has_format};
use pbft_crypto::{Digest, PublicKey, Signature, SignedDigest, verify};
use pbft_message::{ClientEntry, ClientId, ReplicaEntry, codec};
use pbft_os::paths::{PathError, write_file};
use pbft_os::{CodedError, ExitCode, Kind, read_text};
use pbft_text::{Limit, ReadError, address_mistake, parse_toml};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

const FORMAT: u32 = 1;
const HEADER: &str = "# pbft card. It holds no secrets. An edit voids its signatures.";
const KIND: Kind =
    Kind { name: Card::LIMIT.name, private: false, replaces: Some(|start| String::from_utf8_lossy(start).contains(HEADER)) };
/// The maximum length of the name of an organisation or a cluster.
pub const MAX_NAME_BYTES: usize = 32;
/// The longest host name, with a port.
const MAX_ADDRESS_BYTES: usize = 259;

/// The reason why a card is invalid, or cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum CardError {
    /// The text is unreadable or malformed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The format is not understood.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The text is another kind of file.
    #[error("it is not a card: pbft ceremony card writes those")]
    NotACard,
    /// The organisation's name is not allowed.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A signature is missing or wrong on the card of this organisation.
    #[error("the card of {0} was changed after it was signed: ask its owner to send it again")]
    Changed(String),
    /// The card of this organisation has a replica without a usable address, or an address without a replica.
    #[error("the card of {0} needs an address of at most {MAX_ADDRESS_BYTES} characters if it has a replica, and else none")]
    UnsuitableAddresses(String),
    /// An address cannot be reached.
    #[error("the card of {name}: {mistake}")]
    Address {
        /// The organisation.
        name: String,
        /// The address and its mistake.
        mistake: String,
    },
    /// The card cannot be expressed in TOML.
    #[error(transparent)]
    Encode(#[from] toml::ser::Error),
    /// The file cannot be written.
    #[error(transparent)]
    Path(#[from] PathError),
}

impl CodedError for CardError {
    fn codes(&self) -> (ExitCode, &'static str) {
        match self {
            Self::Path(error) => error.codes(),
            _ => CONFIGURATION,
        }
    }
}

/// A name that [`parse_name`] refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a name has at most {MAX_NAME_BYTES} lower-case letters, digits and inner hyphens, such as north-bank")]
pub struct NameError;

/// The purpose of a pair of keys. It is also the name of their home in an organisation's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A replica stores the data and votes.
    Replica,
    /// An operator can add and revoke clients, and a majority of them can replace replicas.
    Operator,
    /// A client reads and writes, or runs a gateway.
    Client,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 3] = [Self::Replica, Self::Operator, Self::Client];
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Replica => "replica",
            Self::Operator => "operator",
            Self::Client => "client",
        })
    }
}

/// The public keys of a replica, client or operator. Displays as TOML.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicKeys {
    /// Verifies votes or requests.
    pub signing_key: PublicKey,
    /// Authenticates connections.
    pub transport_key: PublicKey,
}

impl fmt::Display for PublicKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "signing_key   = \"{}\"\ntransport_key = \"{}\"", self.signing_key, self.transport_key)
    }
}

impl From<PublicKeys> for ReplicaEntry {
    fn from(PublicKeys { signing_key, transport_key }: PublicKeys) -> Self {
        Self { signing_key, transport_key }
    }
}

impl From<PublicKeys> for ClientEntry {
    fn from(PublicKeys { signing_key, transport_key }: PublicKeys) -> Self {
        Self { signing_key: ClientId(signing_key), transport_key }
    }
}

/// The signed introduction of an organisation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Card {
    #[serde(rename = "card_format")]
    format: u32,
    /// The organisation's name.
    pub name: String,
    /// The address at which the others reach the replica. `None` if the card has no replica.
    pub address: Option<String>,
    /// The address at which clients reach it, if that differs.
    pub client_address: Option<String>,
    /// The keys for each of the organisation's roles.
    pub keys: BTreeMap<Role, PublicKeys>,
    signatures: BTreeMap<Role, Signature>,
}

impl Card {
    /// The maximum size of a card's text.
    pub const LIMIT: Limit = Limit { name: "a card", bytes: Limit::KEY.bytes };

    /// Creates a card, and has `sign` sign it once for each role.
    pub fn new<E: From<CardError>>(
        name: String,
        [address, client_address]: [Option<String>; 2],
        keys: BTreeMap<Role, PublicKeys>,
        sign: impl Fn(Role, &Digest) -> Result<Signature, E>,
    ) -> Result<Self, E> {
        let mut card = Self { format: FORMAT, name, address, client_address, keys, signatures: BTreeMap::new() };
        let digest = card.digest();
        for &role in card.keys.keys() {
            card.signatures.insert(role, sign(role, &digest)?);
        }
        card.check()?;
        Ok(card)
    }

    /// Reads and verifies a card.
    pub fn read(path: &Path) -> Result<Self, InvalidFile<CardError>> {
        let text = read_text(path, Self::LIMIT).map_err(CardError::Read);
        text.and_then(|text| Self::parse(&text)).map_err(|error| InvalidFile::new(path, error))
    }

    /// Parses and verifies a card.
    pub fn parse(text: &str) -> Result<Self, CardError> {
        if !has_format(text, "card_format", FORMAT)? {
            return Err(CardError::NotACard);
        }
        let card: Self = parse_toml(text)?;
        card.check()?;
        Ok(card)
    }

    /// Writes the card. It replaces only another card.
    pub fn write(&self, path: &Path) -> Result<(), CardError> {
        let text = format!("{HEADER}\n{}", toml::to_string_pretty(self)?);
        Ok(write_file(KIND, path, text)?)
    }

    /// The keys for a role, if the organisation has it.
    pub fn member(&self, role: Role) -> Option<PublicKeys> {
        self.keys.get(&role).copied()
    }

    /// The replica's addresses for other replicas and for clients.
    pub fn addresses(&self) -> Option<[&String; 2]> {
        self.address.as_ref().map(|address| [address, self.client_address.as_ref().unwrap_or(address)])
    }

    /// The role for which the card lists this signing key.
    pub fn role_of(&self, signing_key: PublicKey) -> Option<Role> {
        self.keys.iter().find(|(_, member)| member.signing_key == signing_key).map(|(role, _)| *role)
    }

    pub(super) fn digest(&self) -> Digest {
        Digest::of("pbft card", &[&codec::encode(&(self.format, &self.name, &self.address, &self.client_address, &self.keys))])
    }

    pub(super) fn check(&self) -> Result<(), CardError> {
        let (name, digest) = (parse_name(&self.name)?, self.digest());
        let has_signed = |(role, member): (&Role, &PublicKeys)| {
            self.signatures
                .get(role)
                .is_some_and(|&signature| verify(&SignedDigest { key: member.signing_key, digest, signature }).is_ok())
        };
        if self.keys.is_empty() || !self.keys.iter().all(has_signed) {
            return Err(CardError::Changed(name));
        }
        let addresses = || self.address.iter().chain(&self.client_address);
        let is_complete = if self.keys.contains_key(&Role::Replica) { self.address.is_some() } else { addresses().count() == 0 };
        if !is_complete
            || addresses().any(|address| address.len() > MAX_ADDRESS_BYTES || !address.bytes().all(|byte| byte.is_ascii_graphic()))
        {
            return Err(CardError::UnsuitableAddresses(name));
        }
        let mistake = addresses().find_map(|address| address_mistake(address));
        mistake.map_or(Ok(()), |mistake| Err(CardError::Address { name, mistake }))
    }
}

/// Accepts a name that is safe as a file name, and that cannot imitate another with look-alike letters of other scripts.
pub fn parse_name(text: &str) -> Result<String, NameError> {
    let is_allowed = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
    if text.len() <= MAX_NAME_BYTES && text.split('-').all(|part| !part.is_empty() && part.chars().all(is_allowed)) {
        return Ok(text.to_owned());
    }
    Err(NameError)
}
