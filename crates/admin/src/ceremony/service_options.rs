//! The options that set a new cluster's versions and quota.

use crate::ceremony::codes::USAGE;
use pbft_crypto::Digest;
use pbft_message::{Genesis, NEWEST_PROTOCOL, ServiceSettings};
use pbft_os::{CodedError, ExitCode};
use pbft_services::kv::{NEWEST_STORE_VERSION, is_store};
use pbft_text::size;

/// The first version of the key-value store with history, leases and a quota.
pub const STORE_VERSION: u32 = 2;

/// The quota and the protocol version of a new cluster. Its store always has the newest version.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServiceOptions {
    /// The quota on the store or on a program's state, or `None` for the default.
    pub quota_bytes: Option<u64>,
    /// The version of the protocol, or `None` for the newest.
    pub protocol_version: Option<u16>,
    /// The digest of the state from which a program starts, and the version of the service whose form that has.
    pub first_state: Option<(Digest, u32)>,
}

/// A quota was given for a service that has none.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("--quota applies only to the key-value store (kv) and to programs, not to {service:?}")]
pub struct UnusedQuota {
    /// The service's name.
    pub service: String,
}

impl CodedError for UnusedQuota {
    fn codes(&self) -> (ExitCode, &'static str) {
        USAGE
    }
}

impl ServiceOptions {
    /// The defaults, apart from the protocol version.
    pub const fn with_protocol(protocol_version: Option<u16>) -> Self {
        Self { quota_bytes: None, protocol_version, first_state: None }
    }

    /// Writes the settings into the genesis of a new cluster. A successor keeps the versions that its state needs.
    pub fn apply(self, genesis: &mut Genesis) -> Result<(), UnusedQuota> {
        let present = genesis.service_settings();
        let (version, protocol) = match genesis.initial_state() {
            Some(_) => (present.version, genesis.protocol_version()),
            None => (NEWEST_STORE_VERSION, NEWEST_PROTOCOL),
        };
        // A draft that was copied from a genesis keeps that genesis's quota.
        let quota_bytes = self.quota_bytes.unwrap_or(present.quota_bytes);
        if is_store(genesis) {
            genesis.set_service_settings(ServiceSettings { version, quota_bytes });
        } else if genesis.service.program {
            let version = self.first_state.map_or(present.version, |(_, version)| version);
            genesis.set_service_settings(ServiceSettings { version, quota_bytes });
        } else if self.quota_bytes.is_some() {
            return Err(UnusedQuota { service: genesis.service.name.clone() });
        }
        genesis.service.first_state = self.first_state.map(|(digest, _)| digest).or(genesis.service.first_state);
        genesis.set_protocol_version(self.protocol_version.unwrap_or(protocol));
        Ok(())
    }
}

/// The quota in bytes, if the service enforces one with these settings.
pub fn enforced_quota(genesis: &Genesis, settings: ServiceSettings) -> Option<u64> {
    let has_quota = genesis.service.program || (is_store(genesis) && settings.version >= STORE_VERSION);
    has_quota.then_some(settings.quota_bytes)
}

/// A version and a quota in words, such as `version 2, quota 2 GiB`.
pub fn describe_settings(version: u32, quota: Option<u64>) -> String {
    let quota = quota.map(|bytes| format!(", quota {}", size::display(bytes))).unwrap_or_default();
    format!("version {version}{quota}")
}
