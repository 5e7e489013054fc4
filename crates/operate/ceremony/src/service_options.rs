//! The options that set a new cluster's versions and quota.

use pbft_command::failure::Failure;
use pbft_files::size;
use pbft_message::{
    DEFAULT_QUOTA_BYTES, FAST_PATH_PROTOCOL, Genesis, NEWEST_PROTOCOL, QUOTA_BYTES, SAFEGUARDS_PROTOCOL, ServiceSettings,
};
use pbft_process::ExitCode;
use pbft_services::kv::NEWEST_STORE_VERSION;

/// The first version of the key-value store with history, leases and a quota.
pub const STORE_VERSION: u32 = 2;

/// The quota and the protocol version of a new cluster. Its store always has the newest version.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct ServiceOptions {
    #[arg(long = "quota", value_name = "SIZE", value_parser = parse_quota, help = quota_help())]
    quota_bytes: Option<u64>,
    #[arg(long, value_name = "NUMBER", help = protocol_help())]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(NEWEST_PROTOCOL)))]
    protocol_version: Option<u16>,
}

impl ServiceOptions {
    /// The defaults, apart from the protocol version.
    pub const fn with_protocol(protocol_version: Option<u16>) -> Self {
        Self { quota_bytes: None, protocol_version }
    }

    /// Writes the settings into the genesis of a new cluster. A successor keeps the versions that its state needs.
    pub fn apply(self, genesis: &mut Genesis) -> Result<(), Failure> {
        let (present, service) = (genesis.service_settings(), &genesis.service.name);
        let (version, protocol) = match genesis.initial_state() {
            Some(_) => (present.version, genesis.protocol_version()),
            None => (NEWEST_STORE_VERSION, NEWEST_PROTOCOL),
        };
        if service == "kv" {
            // A draft that was copied from a genesis keeps that genesis's quota.
            let quota_bytes = self.quota_bytes.unwrap_or(present.quota_bytes);
            genesis.set_service_settings(ServiceSettings { version, quota_bytes });
        } else if self.quota_bytes.is_some() {
            let message = format!("--quota applies only to the key-value store (kv), not to {service:?}");
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        genesis.set_protocol_version(self.protocol_version.unwrap_or(protocol));
        Ok(())
    }
}

fn quota_help() -> String {
    let default = size::display(DEFAULT_QUOTA_BYTES);
    format!("The quota on the key-value store, such as 512MiB: {}. The default is {default}", quota_range())
}

/// The help of the option that sets a new cluster's protocol version.
pub fn protocol_help() -> String {
    format!(
        "The version of the protocol. 1 always takes two rounds of votes, {FAST_PATH_PROTOCOL} takes one while all replicas take part, \
         and {SAFEGUARDS_PROTOCOL} adds the operators' safeguards. The default is {NEWEST_PROTOCOL}"
    )
}

/// The allowed quotas in words.
pub fn quota_range() -> String {
    format!("from {} to {}", size::display(*QUOTA_BYTES.start()), size::display(*QUOTA_BYTES.end()))
}

/// Parses a quota: a size within [`QUOTA_BYTES`].
pub fn parse_quota(text: &str) -> Result<u64, String> {
    let bytes = size::parse(text)?;
    if QUOTA_BYTES.contains(&bytes) { Ok(bytes) } else { Err(format!("the quota must be {}", quota_range())) }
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
