//! A card: an organisation's name, its replica's addresses, and its public keys for each role.
//!
//! Every signing key on a card signs the whole card. Nobody can therefore change a role or an address on the way, or put another
//! organisation's signing key on their own card.

use clap::ValueEnum;
use pbft_command::failure::Failure;
use pbft_command::input::{input_name, read_input};
use pbft_crypto::{Digest, PublicKey, Signature, SignedDigest, verify};
use pbft_files::paths::write_file;
use pbft_files::{Kind, Limit, address_mistake, decode_text, parse_toml};
use pbft_message::{ClientEntry, ClientId, ReplicaEntry, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use toml::Table;

const FORMAT: u32 = 1;
const LIMIT: Limit = Limit { name: "a card", bytes: Limit::KEY.bytes };
const HEADER: &str = "# pbft card. It holds no secrets. An edit voids its signatures.";
const KIND: Kind =
    Kind { name: LIMIT.name, private: false, replaces: Some(|start| String::from_utf8_lossy(start).contains(HEADER)) };
pub const MAX_NAME_BYTES: usize = 32;
/// The longest host name, with a port.
const MAX_ADDRESS_BYTES: usize = 259;

/// The purpose of a pair of keys. It is also the name of their home in an organisation's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A replica stores the data and votes.
    Replica,
    /// An operator can add and revoke clients, and a majority of them can replace replicas.
    Operator,
    /// A client reads and writes, or runs a gateway.
    Client,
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
    pub signing_key: PublicKey,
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Card {
    #[serde(rename = "card_format")]
    format: u32,
    pub name: String,
    /// The address at which the others reach the replica. `None` if the card has no replica.
    pub address: Option<String>,
    /// The address at which clients reach it, if that differs.
    pub client_address: Option<String>,
    pub keys: BTreeMap<Role, PublicKeys>,
    signatures: BTreeMap<Role, Signature>,
}

impl Card {
    /// Creates a card, and has `sign` sign it once for each role.
    pub fn new(
        name: String,
        [address, client_address]: [Option<String>; 2],
        keys: BTreeMap<Role, PublicKeys>,
        sign: impl Fn(Role, &Digest) -> Result<Signature, Failure>,
    ) -> Result<Self, Failure> {
        let mut card = Self { format: FORMAT, name, address, client_address, keys, signatures: BTreeMap::new() };
        card.signatures = card.keys.keys().map(|&role| Ok((role, sign(role, &card.digest())?))).collect::<Result<_, Failure>>()?;
        card.check().map(|()| card).map_err(Failure::configuration)
    }

    /// Reads and verifies a card. `-` is standard input.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let text = read_input(path, LIMIT).and_then(|bytes| decode_text(&bytes)).map_err(|error| error.to_string());
        let card =
            text.and_then(|text| Self::parse(&text)?.ok_or_else(|| "it is not a card: pbft ceremony card writes those".to_owned()));
        card.map_err(|problem| Failure::configuration(format!("{}: {problem}", input_name(path))))
    }

    /// Parses and verifies a card. Returns `None` if the text is another kind of file.
    pub fn parse(text: &str) -> Result<Option<Self>, String> {
        if !has_format(text, "card_format", FORMAT)? {
            return Ok(None);
        }
        let card: Self = parse_toml(text).map_err(|error| error.to_string())?;
        card.check().map(|()| Some(card))
    }

    /// Writes the card. It replaces only another card.
    pub fn write(&self, path: &Path) -> Result<(), Failure> {
        Ok(write_file(KIND, path, format!("{HEADER}\n{}", toml::to_string_pretty(self).map_err(Failure::configuration)?))?)
    }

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

    pub(super) fn check(&self) -> Result<(), String> {
        let (name, digest) = (parse_name(&self.name)?, self.digest());
        let has_signed = |(role, member): (&Role, &PublicKeys)| {
            self.signatures
                .get(role)
                .is_some_and(|&signature| verify(&SignedDigest { key: member.signing_key, digest, signature }).is_ok())
        };
        if self.keys.is_empty() || !self.keys.iter().all(has_signed) {
            return Err(format!("the card of {name} was changed after it was signed: ask its owner to send it again"));
        }
        let addresses = || self.address.iter().chain(&self.client_address);
        let is_complete = if self.keys.contains_key(&Role::Replica) { self.address.is_some() } else { addresses().count() == 0 };
        if !is_complete
            || addresses().any(|address| address.len() > MAX_ADDRESS_BYTES || !address.bytes().all(|byte| byte.is_ascii_graphic()))
        {
            return Err(format!(
                "the card of {name} needs an address of at most {MAX_ADDRESS_BYTES} characters if it has a replica, and else none"
            ));
        }
        addresses()
            .find_map(|address| address_mistake(address))
            .map_or(Ok(()), |mistake| Err(format!("the card of {name}: {mistake}")))
    }
}

/// Whether a document has the setting that marks its kind. Fails if that names another format than `expected`.
pub(super) fn has_format(text: &str, setting: &str, expected: u32) -> Result<bool, String> {
    // Any other file may be a secret key, which a parser's message would quote.
    if !text.contains(setting) {
        return Ok(false);
    }
    let document: Table =
        parse_toml(text).map_err(|error| format!("{error}. If mail has quoted or wrapped it, ask for it as an attachment"))?;
    match document.get(setting).and_then(toml::Value::as_integer) {
        Some(format) if format != i64::from(expected) => Err(format!("it has format {format}: use the pbft that wrote it")),
        format => Ok(format.is_some()),
    }
}

/// Accepts a name that is safe as a file name, and that cannot imitate another with look-alike letters of other scripts.
pub fn parse_name(text: &str) -> Result<String, String> {
    let is_allowed = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
    if text.len() <= MAX_NAME_BYTES && text.split('-').all(|part| !part.is_empty() && part.chars().all(is_allowed)) {
        return Ok(text.to_owned());
    }
    Err(format!("a name has at most {MAX_NAME_BYTES} lower-case letters, digits and inner hyphens, such as north-bank"))
}
