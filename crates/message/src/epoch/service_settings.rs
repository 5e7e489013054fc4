//! The version and the quota of a cluster's service.

use std::ops::RangeInclusive;

/// The allowed quotas, in bytes.
pub const QUOTA_BYTES: RangeInclusive<u64> = 1 << 10..=1 << 40;
/// The quota of a cluster that has not set one, in bytes.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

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
