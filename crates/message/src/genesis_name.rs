//! Reads and writes the settings that a genesis keeps as suffixes of its name:
//!
//! ```text
//! example (store 6, quota 2147483648) (protocol version 3) (with accounts) (founders alpha,beta), from state DIGEST
//! ```
//!
//! The name is stored data and part of the cluster id, so every name must keep its meaning, however odd it is. Add no suffix: a
//! further setting is an ordinary field that is left out while it has its default, like `parameters.first_threshold`.

use crate::genesis::DEFAULT_SERVICE;
use crate::{FAST_PATH_PROTOCOL, Genesis, NEWEST_DEFAULT_SERVICE, NEWEST_PROTOCOL, QUOTA_BYTES, ServiceSettings};
use pbft_crypto::Digest;
use std::ops::Range;

const OPEN: &str = " (";
const SETTINGS: &str = "store ";
const QUOTA: &str = ", quota ";
const PROTOCOL: &str = "protocol version ";
const ACCOUNTS: &str = "with accounts";
const FOUNDERS: &str = "founders ";
const STATE: &str = ", from state ";

/// The suffixes of a name. Only the last of each kind counts, and if that one is malformed, the name has none of its kind.
#[derive(Default)]
struct Suffixes<'a> {
    settings: Option<Suffix<ServiceSettings>>,
    protocol: Option<Suffix<u16>>,
    has_accounts: bool,
    /// Names that are separated by commas.
    founders: Option<&'a str>,
    /// Only the end of a name can be this suffix.
    state: Option<Suffix<Digest>>,
}

struct Suffix<T> {
    value: T,
    /// The suffix's bytes in the name.
    place: Range<usize>,
}

impl<'a> Suffixes<'a> {
    fn parse(name: &'a str) -> Self {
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
                suffixes.founders = text.and_then(|text| text.strip_prefix(FOUNDERS));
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

impl Genesis {
    fn suffixes(&self) -> Suffixes<'_> {
        Suffixes::parse(&self.name)
    }

    /// Whether the service is that of a genesis that names none. Its settings are in the name, and those of others in `[service]`.
    pub fn has_default_service(&self) -> bool {
        self.service.name == DEFAULT_SERVICE
    }

    /// The settings of epoch 0.
    pub fn service_settings(&self) -> ServiceSettings {
        if self.has_default_service() {
            return self.suffixes().settings.map(|suffix| suffix.value).unwrap_or_default();
        }
        let default = ServiceSettings::default();
        ServiceSettings {
            version: self.service.first_version.unwrap_or(default.version),
            quota_bytes: self.service.first_quota_bytes.unwrap_or(default.quota_bytes),
        }
    }

    /// The protocol version of epoch 0. For an [amended](crate::Configuration::amended) genesis, it is that of its epoch.
    pub fn protocol_version(&self) -> u16 {
        self.suffixes().protocol.map_or(1, |suffix| suffix.value)
    }

    /// Whether a batch commits as soon as all replicas have sent PREPARE (R31).
    pub fn has_fast_path(&self) -> bool {
        self.protocol_version() >= FAST_PATH_PROTOCOL
    }

    /// The number of matching prepares that commit a batch: those of all replicas. `None` without the fast path.
    pub fn fast_quorum(&self) -> Option<usize> {
        self.has_fast_path().then_some(self.replica_count())
    }

    /// Whether the cluster's clients start without any right, until the operators create accounts.
    pub fn has_accounts(&self) -> bool {
        self.suffixes().has_accounts
    }

    /// The founders' names, separated by commas.
    pub fn founders(&self) -> Option<&str> {
        self.suffixes().founders
    }

    /// The Merkle root of the state in which a successor's service starts. `None` for any other cluster.
    pub fn initial_state(&self) -> Option<Digest> {
        self.suffixes().state.map(|suffix| suffix.value)
    }

    /// The name without the service settings, the protocol version and the founders.
    pub fn display_name(&self) -> String {
        let mut name = self.name.clone();
        if let Some(protocol) = Suffixes::parse(&name).protocol {
            name.replace_range(protocol.place, "");
        }
        if let Some(settings) = Suffixes::parse(&name).settings {
            name.replace_range(settings.place, "");
        }
        match Suffixes::parse(&name).founders {
            Some(founders) => name.replace(&format!("{OPEN}{FOUNDERS}{founders})"), ""),
            None => name,
        }
    }

    /// Makes the cluster start with these settings, which changes its id. The quota must be within [`QUOTA_BYTES`].
    pub fn set_service_settings(&mut self, settings: ServiceSettings) {
        let ServiceSettings { version, quota_bytes } = settings;
        let default = ServiceSettings::default();
        if !self.has_default_service() {
            self.service.first_version = (version != default.version).then_some(version);
            self.service.first_quota_bytes = (quota_bytes != default.quota_bytes).then_some(quota_bytes);
            return;
        }
        let text = (settings != default).then(|| format!("{SETTINGS}{version}{QUOTA}{quota_bytes}"));
        self.write_suffix(self.suffixes().settings.map(|suffix| suffix.place), text);
    }

    /// Makes the cluster start with this protocol version, which changes its id.
    pub fn set_protocol_version(&mut self, version: u16) {
        let text = (version > 1).then(|| format!("{PROTOCOL}{version}"));
        self.write_suffix(self.suffixes().protocol.map(|suffix| suffix.place), text);
    }

    /// Only the default service's newest version is known here. Others start at the version that their parameters name.
    pub(crate) fn set_newest_versions(&mut self) {
        if self.has_default_service() {
            self.set_service_settings(ServiceSettings { version: NEWEST_DEFAULT_SERVICE, ..self.service_settings() });
        }
        self.set_protocol_version(NEWEST_PROTOCOL);
    }

    /// Makes the cluster's clients start without any right, which changes its id.
    pub fn require_accounts(&mut self) {
        if !self.has_accounts() {
            self.write_suffix(None, Some(ACCOUNTS.to_owned()));
        }
    }

    /// Names the founders of a cluster that is no successor.
    pub fn add_founders(&mut self, names: &[&str]) {
        self.name.extend([OPEN, FOUNDERS, &names.join(","), ")"]);
    }

    /// Makes this the genesis of a cluster whose service starts in the state with this root.
    pub fn set_initial_state(&mut self, root: Digest) {
        self.name.replace_range(self.start_of_state().., &format!("{STATE}{root}"));
    }

    /// Replaces the suffix at `old`, or adds one before the initial state. Without a text, it only removes the old one.
    fn write_suffix(&mut self, old: Option<Range<usize>>, text: Option<String>) {
        let end = self.start_of_state();
        let suffix = text.map(|text| format!("{OPEN}{text})")).unwrap_or_default();
        self.name.replace_range(old.unwrap_or(end..end), &suffix);
    }

    fn start_of_state(&self) -> usize {
        self.suffixes().state.map_or(self.name.len(), |suffix| suffix.place.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL_QUOTA: ServiceSettings = ServiceSettings { version: 2, quota_bytes: 1024 };

    /// A genesis with this name, in which `ROOT` stands for a digest.
    fn named(name: &str) -> Genesis {
        let name = name.replace("ROOT", &Digest::ZERO.to_string());
        let (parameters, service) = Default::default();
        Genesis { name, test_network: true, parameters, service, replicas: vec![], operators: vec![], clients: vec![] }
    }

    #[test]
    fn all_suffixes_share_the_name() {
        let mut genesis = named("a");
        genesis.set_service_settings(SMALL_QUOTA);
        genesis.set_protocol_version(2);
        genesis.require_accounts();
        genesis.add_founders(&["b", "c"]);
        genesis.set_initial_state(Digest::ZERO);
        assert_eq!(genesis, named("a (store 2, quota 1024) (protocol version 2) (with accounts) (founders b,c), from state ROOT"));
        assert_eq!((genesis.service_settings(), genesis.protocol_version()), (SMALL_QUOTA, 2));
        assert_eq!((genesis.has_accounts(), genesis.founders(), genesis.initial_state()), (true, Some("b,c"), Some(Digest::ZERO)));
        assert_eq!(genesis.display_name(), named("a (with accounts), from state ROOT").name);

        genesis.service.name = "counter".to_owned();
        assert_eq!(genesis.service_settings(), ServiceSettings::default());
    }

    #[test]
    fn r22_another_service_has_its_settings_in_fields_that_are_left_out_by_default() {
        let mut genesis = named("a");
        genesis.service.name = "counter".to_owned();
        let plain = crate::codec::encode(&genesis.service);
        genesis.set_service_settings(SMALL_QUOTA);
        assert_eq!((&*genesis.name, genesis.service_settings()), ("a", SMALL_QUOTA));
        let added = [2, 2, 0, 0, 0, 3, 0, 4, 0, 0, 0, 0, 0, 0];
        assert_eq!(crate::codec::encode(&genesis.service), [&plain[..], &added].concat());
        genesis.set_service_settings(ServiceSettings::default());
        assert_eq!(crate::codec::encode(&genesis.service), plain);
    }

    #[test]
    fn names_that_only_resemble_a_suffix_have_the_first_versions() {
        for name in [
            "",
            "a",
            "(store 2, quota 1024)",
            "a (store 2)",
            "a (store 0, quota 1024)",
            "a (store 2, quota 1023)",
            "a (store 2, quota 1099511627777)",
            "a (store 2, quota 1024",
            "a (store 2, quota 1024) (store front)",
            "a (store 2, quota 1024) (store ",
            "a (Store 2, quota 1024)",
            "a (protocol version 1)",
            "a (protocol version 65536)",
            "a (protocol version 2) (protocol version two)",
            "a (with accounts",
            "a (with accounts too)",
            "a (founders b) (founders c",
            "a, from state 00",
            "a, from state ROOT ",
            "a, from state ROOT, from state é",
        ] {
            let genesis = named(name);
            assert_eq!((genesis.service_settings(), genesis.protocol_version()), (ServiceSettings::default(), 1), "{name}");
            assert_eq!((genesis.has_accounts(), genesis.founders(), genesis.initial_state()), (false, None, None), "{name}");
            assert_eq!(genesis.display_name(), genesis.name);
        }
    }

    #[test]
    fn odd_names_keep_their_meaning() {
        for (name, version, protocol, founders, displayed) in [
            ("é (store +02, quota 01024)é", 2, 1, None, "éé"),
            ("a (store 3, quota 2048) (store 2, quota 1024)", 2, 1, None, "a (store 3, quota 2048)"),
            ("a (protocol version 9) b (store 99, quota 1024)", 99, 9, None, "a b"),
            ("a (store 2, quota 1024 (protocol version 2))", 1, 2, None, "a"),
            ("a (founders b (protocol version 2))", 1, 2, Some("b (protocol version 2"), "a"),
            ("a (founders b) (founders c) (founders b)", 1, 1, Some("b"), "a (founders c)"),
            ("a (founders )", 1, 1, Some(""), "a"),
        ] {
            let genesis = named(name);
            assert_eq!((genesis.service_settings().version, genesis.protocol_version()), (version, protocol), "{name}");
            assert_eq!((genesis.founders(), &*genesis.display_name()), (founders, displayed), "{name}");
        }
    }

    /// A change of the protocol version rewrites the name, which the configuration's digest covers.
    #[test]
    fn a_suffix_is_replaced_in_place_or_added_before_the_state() {
        for (name, version, expected) in [
            ("a (protocol version 2) b", 3, "a (protocol version 3) b"),
            ("a (protocol version 2) b", 1, "a b"),
            ("a (protocol version 1)", 2, "a (protocol version 1) (protocol version 2)"),
            ("a, from state ROOT", 2, "a (protocol version 2), from state ROOT"),
            ("a, from state 00", 2, "a, from state 00 (protocol version 2)"),
        ] {
            let mut genesis = named(name);
            genesis.set_protocol_version(version);
            assert_eq!(genesis, named(expected));
        }
    }
}
