//! The options that set a new cluster's protocol version and quota.

use crate::ceremony::service_options::ServiceOptions;
use pbft_message::{
    CLIENT_CHANGES_PROTOCOL, DEFAULT_QUOTA_BYTES, FAST_PATH_PROTOCOL, NEWEST_PROTOCOL, QUOTA_BYTES, SAFEGUARDS_PROTOCOL,
};
use pbft_text::size;

/// The quota and the protocol version of a new cluster. Its store always has the newest version.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ServiceArguments {
    #[arg(long = "quota", value_name = "SIZE", value_parser = parse_quota, help = quota_help())]
    quota_bytes: Option<u64>,
    #[arg(long, value_name = "NUMBER", help = protocol_help())]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(NEWEST_PROTOCOL)))]
    protocol_version: Option<u16>,
}

impl From<ServiceArguments> for ServiceOptions {
    fn from(ServiceArguments { quota_bytes, protocol_version }: ServiceArguments) -> Self {
        Self { quota_bytes, protocol_version, first_state: None }
    }
}

/// The help of `--quota`.
pub fn quota_help() -> String {
    let default = size::display(DEFAULT_QUOTA_BYTES);
    format!("The quota on the key-value store or on a program's state, such as 512MiB: {}. The default is {default}", quota_range())
}

/// The help of the option that sets a new cluster's protocol version.
pub fn protocol_help() -> String {
    format!(
        "The version of the protocol. 1 always takes two rounds of votes, {FAST_PATH_PROTOCOL} takes one while all replicas take part, \
         {SAFEGUARDS_PROTOCOL} adds the operators' safeguards, and {CLIENT_CHANGES_PROTOCOL} extends them to the clients of every service. The default is {NEWEST_PROTOCOL}"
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
