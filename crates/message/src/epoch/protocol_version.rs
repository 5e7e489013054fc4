//! The version of the agreement protocol that a cluster runs.
//!
//! The genesis has no field for it, so it is part of the name, as the service's settings are: `example (protocol version 2)`.

use crate::{FAST_PATH_PROTOCOL, Genesis};
use std::ops::Range;

const MARKER: &str = " (protocol version ";

impl Genesis {
    /// The protocol version of epoch 0. For an [amended](crate::Configuration::amended) genesis, it is that of its epoch.
    pub fn protocol_version(&self) -> u16 {
        parse(&self.name).map_or(1, |(version, _)| version)
    }

    /// Whether a batch commits as soon as all replicas have sent PREPARE (R31).
    pub fn has_fast_path(&self) -> bool {
        self.protocol_version() >= FAST_PATH_PROTOCOL
    }

    /// The number of matching prepares that commit a batch: those of all replicas. `None` without the fast path.
    pub fn fast_quorum(&self) -> Option<usize> {
        self.has_fast_path().then_some(self.replica_count())
    }

    /// Makes the cluster start with this protocol version, which changes its id.
    pub fn set_protocol_version(&mut self, version: u16) {
        let text = if version > 1 { format!("{MARKER}{version})") } else { String::new() };
        let end = self.name_without_state().len();
        self.name.replace_range(parse(&self.name).map_or(end..end, |(_, place)| place), &text);
    }

    pub(super) fn name_without_protocol(&self) -> String {
        let mut name = self.name.clone();
        name.replace_range(parse(&self.name).map_or(0..0, |(_, place)| place), "");
        name
    }
}

/// The version in a name, and its place in it.
fn parse(name: &str) -> Option<(u16, Range<usize>)> {
    let (before, rest) = name.rsplit_once(MARKER)?;
    let (version, after) = rest.split_once(')')?;
    let version = version.parse().ok().filter(|version| *version > 1)?;
    Some((version, before.len()..name.len().saturating_sub(after.len())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServiceSettings;
    use pbft_crypto::Digest;

    #[test]
    fn the_version_shares_the_name_with_the_store_settings_and_a_successors_state() {
        let (name, (parameters, service)) = ("a".to_owned(), Default::default());
        let mut genesis =
            Genesis { name, test_network: true, parameters, service, replicas: vec![], operators: vec![], clients: vec![] };
        let settings = ServiceSettings { version: 2, quota_bytes: 1024 };
        genesis.set_service_settings(settings);
        genesis.set_initial_state(Digest::ZERO);
        let before = genesis.clone();
        genesis.set_protocol_version(2);
        assert_eq!(genesis.name, format!("a (store 2, quota 1024) (protocol version 2), from state {}", Digest::ZERO));
        assert_eq!((before.protocol_version(), genesis.protocol_version()), (1, 2));
        assert_eq!((genesis.service_settings(), genesis.display_name()), (settings, before.display_name()));
        genesis.set_protocol_version(1);
        assert_eq!(genesis, before);
    }
}
