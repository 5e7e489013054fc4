//! Reads and sets the first settings of a cluster, which its genesis keeps in its name or in fields.

use crate::genesis::DEFAULT_SERVICE;
use crate::genesis_name::{ACCOUNTS, FOUNDERS, OPEN, PROTOCOL, QUOTA, SETTINGS, STATE};
use crate::{
    FAST_PATH_PROTOCOL, Genesis, NEWEST_DEFAULT_SERVICE, NEWEST_PROTOCOL, PROGRAM_STORE_VERSION, ROUNDS_PROTOCOL, ServiceSettings,
};
use pbft_crypto::Digest;
use std::ops::Range;

impl Genesis {
    /// Whether the service is that of a genesis that names none. Its settings are in the name, and those of others in `[service]`.
    pub fn has_default_service(&self) -> bool {
        self.service.name == DEFAULT_SERVICE
    }

    /// The settings of epoch 0.
    pub fn service_settings(&self) -> ServiceSettings {
        if self.has_default_service() {
            return self.name.suffixes.settings.as_ref().map(|suffix| suffix.value).unwrap_or_default();
        }
        let default = ServiceSettings::default();
        ServiceSettings {
            version: self.service.first_version.unwrap_or(default.version),
            quota_bytes: self.service.first_quota_bytes.unwrap_or(default.quota_bytes),
        }
    }

    /// The version of the store, if the service has one, while the service has `service_version`.
    pub const fn store_version(&self, service_version: u32) -> u32 {
        if self.service.program { PROGRAM_STORE_VERSION } else { service_version }
    }

    /// Whether the service is a program, and the protocol version lets its calls run in rounds (R40).
    pub fn allows_rounds(&self) -> bool {
        self.service.program && self.protocol_version() >= ROUNDS_PROTOCOL
    }

    /// The protocol version of epoch 0. For an [amended](crate::Configuration::amended) genesis, it is that of its epoch.
    pub fn protocol_version(&self) -> u16 {
        self.name.suffixes.protocol.as_ref().map_or(1, |suffix| suffix.value)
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
        self.name.suffixes.has_accounts
    }

    /// The founders' names, separated by commas.
    pub fn founders(&self) -> Option<&str> {
        self.name.suffixes.founders.as_deref()
    }

    /// The Merkle root of the state in which a successor's service starts. `None` for any other cluster.
    pub fn initial_state(&self) -> Option<Digest> {
        self.name.suffixes.state.as_ref().map(|suffix| suffix.value)
    }

    /// The name without the service settings, the protocol version and the founders.
    pub fn display_name(&self) -> String {
        let mut name = self.name.clone();
        if let Some(protocol) = name.suffixes.protocol.clone() {
            name.replace_range(protocol.place, "");
        }
        if let Some(settings) = name.suffixes.settings.clone() {
            name.replace_range(settings.place, "");
        }
        match &name.suffixes.founders {
            Some(founders) => name.replace(&format!("{OPEN}{FOUNDERS}{founders})"), ""),
            None => name.into(),
        }
    }

    /// Makes the cluster start with these settings, which changes its id. The quota must be within [`QUOTA_BYTES`](crate::QUOTA_BYTES).
    pub fn set_service_settings(&mut self, settings: ServiceSettings) {
        let ServiceSettings { version, quota_bytes } = settings;
        let default = ServiceSettings::default();
        if !self.has_default_service() {
            self.service.first_version = (version != default.version).then_some(version);
            self.service.first_quota_bytes = (quota_bytes != default.quota_bytes).then_some(quota_bytes);
            return;
        }
        let text = (settings != default).then(|| format!("{SETTINGS}{version}{QUOTA}{quota_bytes}"));
        self.write_suffix(self.name.suffixes.settings.as_ref().map(|suffix| suffix.place.clone()), text);
    }

    /// Makes the cluster start with this protocol version, which changes its id.
    pub fn set_protocol_version(&mut self, version: u16) {
        let text = (version > 1).then(|| format!("{PROTOCOL}{version}"));
        self.write_suffix(self.name.suffixes.protocol.as_ref().map(|suffix| suffix.place.clone()), text);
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
        self.name = format!("{}{OPEN}{FOUNDERS}{})", &*self.name, names.join(",")).into();
    }

    /// Makes this the genesis of a cluster whose service starts in the state with this root.
    pub fn set_initial_state(&mut self, root: Digest) {
        self.name.replace_range(self.start_of_state()..self.name.len(), &format!("{STATE}{root}"));
    }

    /// Replaces the suffix at `old`, or adds one before the initial state. Without a text, it only removes the old one.
    fn write_suffix(&mut self, old: Option<Range<usize>>, text: Option<String>) {
        let end = self.start_of_state();
        let suffix = text.map(|text| format!("{OPEN}{text})")).unwrap_or_default();
        self.name.replace_range(old.unwrap_or(end..end), &suffix);
    }

    fn start_of_state(&self) -> usize {
        self.name.suffixes.state.as_ref().map_or(self.name.len(), |suffix| suffix.place.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL_QUOTA: ServiceSettings = ServiceSettings { version: 2, quota_bytes: 1024 };

    /// A genesis with this name, in which `ROOT` stands for a digest.
    fn named(name: &str) -> Genesis {
        let name = name.replace("ROOT", &Digest::ZERO.to_string()).into();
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
        assert_eq!(genesis.display_name(), *named("a (with accounts), from state ROOT").name);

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
            assert_eq!(genesis.display_name(), *genesis.name);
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
