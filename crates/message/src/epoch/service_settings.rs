//! The service version and quota with which a cluster starts.
//!
//! The genesis has no fields for them, and released clients refuse unknown ones. They are therefore part of its name, which the
//! cluster id covers: `example (store 2, quota 2147483648)`.

use crate::Genesis;
use crate::founders::without_founders;
use std::ops::{Range, RangeInclusive};

/// The allowed quotas, in bytes.
pub const QUOTA_BYTES: RangeInclusive<u64> = 1 << 10..=1 << 40;
/// The quota of a cluster that has not set one, in bytes.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

const VERSION_MARKER: &str = " (store ";
const QUOTA_MARKER: &str = ", quota ";

/// The settings of the service that a change can amend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceSettings {
    /// The service version.
    pub version: u32,
    /// The quota on the state, in bytes. It applies from service version 2 on.
    pub quota_bytes: u64,
}

impl Default for ServiceSettings {
    fn default() -> Self {
        Self { version: 1, quota_bytes: DEFAULT_QUOTA_BYTES }
    }
}

impl Genesis {
    /// The settings of epoch 0. Only the key-value store can start with others than the default.
    pub fn service_settings(&self) -> ServiceSettings {
        parse(&self.name).filter(|_| self.service.name == "kv").map(|(settings, _)| settings).unwrap_or_default()
    }

    /// Makes the cluster start with these settings, which changes its id. The quota must be within [`QUOTA_BYTES`].
    pub fn set_service_settings(&mut self, settings: ServiceSettings) {
        let ServiceSettings { version, quota_bytes } = settings;
        let is_default = settings == ServiceSettings::default();
        let text = if is_default { String::new() } else { format!("{VERSION_MARKER}{version}{QUOTA_MARKER}{quota_bytes})") };
        let end = self.name_without_state().len();
        self.name.replace_range(parse(&self.name).map_or(end..end, |(_, place)| place), &text);
    }

    /// The name without the service settings, the protocol version and the founders.
    pub fn display_name(&self) -> String {
        let mut name = self.name_without_protocol();
        name.replace_range(parse(&name).map_or(0..0, |(_, place)| place), "");
        without_founders(&name)
    }
}

/// The settings in a name, and their place in it.
fn parse(name: &str) -> Option<(ServiceSettings, Range<usize>)> {
    let (before, rest) = name.rsplit_once(VERSION_MARKER)?;
    let (text, after) = rest.split_once(')')?;
    let (version, quota) = text.split_once(QUOTA_MARKER)?;
    let settings = ServiceSettings { version: version.parse().ok()?, quota_bytes: quota.parse().ok()? };
    let is_valid = settings.version > 0 && QUOTA_BYTES.contains(&settings.quota_bytes);
    is_valid.then(|| (settings, before.len()..name.len().saturating_sub(after.len())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::Digest;

    #[test]
    fn the_settings_and_a_successors_state_share_the_name() {
        let (parameters, service) = Default::default();
        let name = "a (store 2)".to_owned();
        let mut genesis =
            Genesis { name, test_network: true, parameters, service, replicas: vec![], operators: vec![], clients: vec![] };
        assert_eq!(genesis.service_settings(), ServiceSettings::default());
        genesis.set_initial_state(Digest::ZERO);
        let plain = genesis.name.clone();
        for quota_bytes in [1024, 2048] {
            let settings = ServiceSettings { version: 2, quota_bytes };
            genesis.set_service_settings(settings);
            assert_eq!((genesis.service_settings(), genesis.initial_state()), (settings, Some(Digest::ZERO)));
            assert_eq!(genesis.display_name(), plain);
        }
        genesis.service.name = "counter".to_owned();
        assert_eq!(genesis.service_settings(), ServiceSettings::default());
    }
}
