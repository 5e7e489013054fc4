//! The `[network]` table of a replica's or a client's `config.toml`, and a replica's `[tcp]`.
//!
//! The field comments are the source of `docs/reference/configuration.md`.

use pbft_text::size;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::net::SocketAddr;
use std::ops::RangeInclusive;

/// The limits of `min_bandwidth`. The lower one bounds the time for which a trickling peer is tolerated.
const MIN_BANDWIDTH_RANGE: RangeInclusive<u32> = 16 << 10..=1 << 30;

/// Assumptions about the links to the replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct NetworkConfig {
    /// Bytes a second that each link sustains while all links are busy, from 16 KiB to 1 GiB. Deadlines for large messages grow
    /// with their size at this rate. Use the same value everywhere; see [wide-area networks](../operate/wide-area.md).
    #[serde(serialize_with = "serialize_bandwidth", deserialize_with = "deserialize_bandwidth")]
    pub min_bandwidth: u32,
}

/// The TCP ports of a replica, for peers whose networks block UDP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct TcpConfig {
    /// Optional TCP address to listen on, in addition to UDP. It accepts only replicas if clients have a port of their own,
    /// over UDP or TCP. See [firewalls](../operate/firewalls.md).
    pub listen: Option<SocketAddr>,
    /// Optional separate TCP address for clients.
    pub listen_clients: Option<SocketAddr>,
}

impl NetworkConfig {
    /// The default settings with another minimum bandwidth, which is clamped to its limits.
    pub fn with_min_bandwidth(bytes_per_second: u32) -> Self {
        Self { min_bandwidth: bytes_per_second.clamp(*MIN_BANDWIDTH_RANGE.start(), *MIN_BANDWIDTH_RANGE.end()) }
    }

    /// Whether the table can be left out of a file.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for NetworkConfig {
    fn default() -> Self {
        Self { min_bandwidth: 2 << 20 }
    }
}

fn serialize_bandwidth<S: Serializer>(rate: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    if rate.is_multiple_of(1024) {
        serializer.serialize_str(&size::display(u64::from(*rate)).replace(' ', ""))
    } else {
        serializer.serialize_u32(*rate)
    }
}

fn deserialize_bandwidth<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    let rate = size::deserialize_rate(deserializer)?;
    u32::try_from(rate).ok().filter(|rate| MIN_BANDWIDTH_RANGE.contains(rate)).ok_or_else(|| {
        let [low, high] = [MIN_BANDWIDTH_RANGE.start(), MIN_BANDWIDTH_RANGE.end()].map(|limit| size::display(u64::from(*limit)));
        D::Error::custom(format!("{rate} bytes a second is not from {low} to {high}: write a rate such as \"128KiB\""))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(value: &str) -> Result<u32, String> {
        let config = pbft_text::parse_toml::<NetworkConfig>(&format!("min_bandwidth = {value}"));
        config.map(|config| config.min_bandwidth).map_err(|error| error.to_string())
    }

    #[test]
    fn the_minimum_bandwidth_is_a_rate_within_limits() {
        for (value, rate) in [("16384", 16_384), ("\"128KiB\"", 131_072), ("\"1 GiB/s\"", 1 << 30), ("\"8Mbit\"", 1_000_000)] {
            assert_eq!(parse(value), Ok(rate), "{value}");
        }
        for value in ["0", "16383", "\"2GiB\"", "\"8GiB\""] {
            assert!(parse(value).unwrap_err().contains("is not from 16 KiB to 1 GiB"), "{value}");
        }
    }
}
