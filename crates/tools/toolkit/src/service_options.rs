//! The options that set a new cluster's versions and quota.

use crate::failure::Failure;
use pbft_files::size;
use pbft_message::{DEFAULT_QUOTA_BYTES, FAST_PATH_PROTOCOL, Genesis, NEWEST_PROTOCOL, QUOTA_BYTES, ServiceSettings};
use pbft_node::ExitCode;
use pbft_services::kv::{ACCESS_STORE_VERSION, NEWEST_STORE_VERSION};

/// The first version of the key-value store with history, leases and a quota.
pub const STORE_VERSION: u32 = 2;

/// The protocol version, service version and quota of a new cluster.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct ServiceOptions {
    /// The quota on the key-value store, such as 512MiB: from 1 KiB to 1 TiB. The default is 2GiB.
    #[arg(long = "quota", alias = "quota-bytes", value_name = "SIZE", value_parser = parse_quota)]
    quota_bytes: Option<u64>,
    /// The version of the key-value store. The default is the newest. The earlier ones run on older builds, and 1 has no history, leases or quota.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(NEWEST_STORE_VERSION)))]
    service_version: Option<u32>,
    /// The version of the protocol. 1 always takes two rounds of votes, 2 takes one while all replicas take part, and 3 adds the
    /// operators' safeguards. The default is the newest that the builds of --service-version have.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=i64::from(NEWEST_PROTOCOL)))]
    protocol_version: Option<u16>,
}

impl ServiceOptions {
    /// The defaults, apart from the protocol version.
    pub const fn with_protocol(protocol_version: Option<u16>) -> Self {
        Self { quota_bytes: None, service_version: None, protocol_version }
    }

    /// The protocol version, if it is the only option that was given.
    pub fn protocol_alone(self) -> Option<u16> {
        self.protocol_version.filter(|_| !self.has_store_option())
    }

    /// Whether any option was given.
    pub const fn is_given(self) -> bool {
        self.has_store_option() || self.protocol_version.is_some()
    }

    const fn has_store_option(self) -> bool {
        self.quota_bytes.is_some() || self.service_version.is_some()
    }

    /// Writes the settings into the genesis of a new cluster.
    pub fn apply(self, genesis: &mut Genesis) -> Result<(), Failure> {
        self.apply_to_store(genesis)?;
        let default_protocol = match self.service_version {
            Some(..ACCESS_STORE_VERSION) => 1,
            Some(..NEWEST_STORE_VERSION) => FAST_PATH_PROTOCOL,
            _ => NEWEST_PROTOCOL,
        };
        genesis.set_protocol_version(self.protocol_version.unwrap_or(default_protocol));
        Ok(())
    }

    fn apply_to_store(self, genesis: &mut Genesis) -> Result<(), Failure> {
        let usage = |message: String| Err(Failure::new(ExitCode::Usage, "Usage", message));
        let (service, version) = (&genesis.service.name, self.service_version.unwrap_or(NEWEST_STORE_VERSION));
        if service != "kv" {
            let message = format!("--quota and --service-version apply only to the key-value store (kv), not to {service:?}");
            return if self.has_store_option() { usage(message) } else { Ok(()) };
        }
        let quota_bytes = match self.quota_bytes {
            Some(_) if version < STORE_VERSION => {
                return usage("service version 1 has no quota: leave out --quota".to_owned());
            }
            None if version < STORE_VERSION => DEFAULT_QUOTA_BYTES,
            // A draft that was copied from a genesis keeps that genesis's quota.
            quota => quota.unwrap_or(genesis.service_settings().quota_bytes),
        };
        genesis.set_service_settings(ServiceSettings { version, quota_bytes });
        Ok(())
    }
}

/// Parses a quota: a size within [`QUOTA_BYTES`].
pub fn parse_quota(text: &str) -> Result<u64, String> {
    let bytes = size::parse(text)?;
    if QUOTA_BYTES.contains(&bytes) { Ok(bytes) } else { Err("the quota must be from 1 KiB to 1 TiB".to_owned()) }
}

/// The quota in bytes, if the service enforces one with these settings.
pub fn enforced_quota(genesis: &Genesis, settings: ServiceSettings) -> Option<u64> {
    (genesis.service.name == "kv" && settings.version >= STORE_VERSION).then_some(settings.quota_bytes)
}

/// A version and a quota in words, such as `version 2, quota 2 GiB`.
pub fn describe_settings(version: u32, quota: Option<u64>) -> String {
    let quota = quota.map(|bytes| format!(", quota {}", size::display(bytes))).unwrap_or_default();
    format!("version {version}{quota}")
}
