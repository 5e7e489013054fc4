//! Parses the settings that a genesis keeps as suffixes of its name:
//!
//! ```text
//! example (store 6, quota 2147483648) (protocol version 3) (with accounts) (founders alpha,beta), from state DIGEST
//! ```
//!
//! The name is stored data and part of the cluster id, so every name must keep its meaning, however odd it is. Add no suffix: a
//! further setting is an ordinary field that is left out while it has its default, like `parameters.first_threshold`.

use crate::{QUOTA_BYTES, ServiceSettings};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Deref, Range};

pub(crate) const OPEN: &str = " (";
pub(crate) const SETTINGS: &str = "store ";
pub(crate) const QUOTA: &str = ", quota ";
pub(crate) const PROTOCOL: &str = "protocol version ";
pub(crate) const ACCOUNTS: &str = "with accounts";
pub(crate) const FOUNDERS: &str = "founders ";
pub(crate) const STATE: &str = ", from state ";

/// The name of a genesis. Its suffixes are parsed when it is made, because every vote needs the protocol version.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct GenesisName {
    text: String,
    pub(crate) suffixes: Box<Suffixes>,
}

impl From<String> for GenesisName {
    fn from(text: String) -> Self {
        Self { suffixes: Box::new(Suffixes::parse(&text)), text }
    }
}

impl From<&str> for GenesisName {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<GenesisName> for String {
    fn from(name: GenesisName) -> Self {
        name.text
    }
}

impl Deref for GenesisName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for GenesisName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(formatter)
    }
}

impl GenesisName {
    pub(crate) fn replace_range(&mut self, place: Range<usize>, with: &str) {
        self.text.replace_range(place, with);
        *self.suffixes = Suffixes::parse(&self.text);
    }
}

/// The suffixes of a name. Only the last of each kind counts, and if that one is malformed, the name has none of its kind.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Suffixes {
    pub(crate) settings: Option<Suffix<ServiceSettings>>,
    pub(crate) protocol: Option<Suffix<u16>>,
    pub(crate) has_accounts: bool,
    /// Names that are separated by commas.
    pub(crate) founders: Option<String>,
    /// Only the end of a name can be this suffix.
    pub(crate) state: Option<Suffix<Digest>>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Suffix<T> {
    pub(crate) value: T,
    /// The suffix's bytes in the name.
    pub(crate) place: Range<usize>,
}

impl Suffixes {
    fn parse(name: &str) -> Self {
        let mut suffixes = Self { state: parse_state(name), ..Self::default() };
        for (start, _) in name.match_indices(OPEN) {
            let rest = name.get(start.saturating_add(OPEN.len())..).unwrap_or_default();
            let closed = rest.split_once(')');
            let text = closed.map(|(text, _)| text);
            let place = start..name.len().saturating_sub(closed.map_or(0, |(_, after)| after.len()));
            if rest.starts_with(SETTINGS) {
                suffixes.settings = text.and_then(parse_settings).map(|value| Suffix { value, place });
            } else if rest.starts_with(PROTOCOL) {
                suffixes.protocol = text.and_then(parse_protocol).map(|value| Suffix { value, place });
            } else if rest.starts_with(FOUNDERS) {
                suffixes.founders = text.and_then(|text| text.strip_prefix(FOUNDERS)).map(str::to_owned);
            } else if text == Some(ACCOUNTS) {
                suffixes.has_accounts = true;
            }
        }
        suffixes
    }
}

fn parse_settings(text: &str) -> Option<ServiceSettings> {
    let (version, quota) = text.strip_prefix(SETTINGS)?.split_once(QUOTA)?;
    let settings = ServiceSettings { version: version.parse().ok()?, quota_bytes: quota.parse().ok()? };
    (settings.version > 0 && QUOTA_BYTES.contains(&settings.quota_bytes)).then_some(settings)
}

fn parse_protocol(text: &str) -> Option<u16> {
    text.strip_prefix(PROTOCOL)?.parse().ok().filter(|version| *version > 1)
}

fn parse_state(name: &str) -> Option<Suffix<Digest>> {
    let (before, digits) = name.rsplit_once(STATE)?;
    let mut root = [0; 32];
    hex::decode_to_slice(digits, &mut root).ok()?;
    Some(Suffix { value: Digest::from_bytes(root), place: before.len()..name.len() })
}
