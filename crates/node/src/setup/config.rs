//! A replica's local settings, with their defaults and validation.
//!
//! The field comments of the `*Config` structs are the source of `docs/reference/configuration.md`.

use pbft_message::{Genesis, Parameters, ReplicaId};
use pbft_network::{NetworkConfig, Routes, TcpConfig};
use pbft_os::ServiceConfig;
use pbft_protocol::agreement::{Limits, Timing};
use pbft_storage::DEFAULT_CACHE_BYTES;
use pbft_text::{address_mistake, duration, is_host_and_port, size};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// Lowest state transfer rate, in bytes a second. Below it, a response takes longer than the requester waits.
const MIN_TRANSFER_RATE: u64 = 1 << 20;

/// A replica's `config.toml`: local settings, which are not part of the genesis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReplicaConfig {
    /// This replica's ID: its index in the genesis. Ignored if the replica's keys are not in the genesis.
    pub replica: ReplicaId,
    /// UDP address to listen on. In every address to listen on, `0.0.0.0` and `[::]` both stand for IPv4 and IPv6.
    pub listen: SocketAddr,
    /// Optional separate UDP address for clients, so that a firewall can treat them differently; `listen` then accepts only
    /// replicas. By default clients use `listen` too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listen_clients: Option<SocketAddr>,
    /// TCP address of the HTTP endpoints `/metrics`, `/healthz`, `/readyz` and `/status`, which have no authentication. Defaults
    /// to 127.0.0.1 with the port number of `listen`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// The `host:port` of every replica of the genesis, in order of replica ID. Later members' addresses come with the change,
    /// and `[[routes]]` can override any.
    pub replicas: Vec<String>,
    /// Timeouts and intervals.
    #[serde(default)]
    pub timing: TimingConfig,
    /// Limits on memory, rates and connections.
    #[serde(default)]
    pub limits: LimitsConfig,
    /// Assumptions about the links to the other replicas.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: NetworkConfig,
    /// Memory for a state that is kept on disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub storage: StorageConfig,
    /// This replica's turns as the primary.
    #[serde(default, skip_serializing_if = "is_default")]
    pub primary: PrimaryConfig,
    /// The program that this replica starts, if the service is one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub service: ServiceConfig,
    /// Ports for peers whose networks block UDP.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tcp: TcpConfig,
    /// Other ways to reach the members.
    // They are never written back, because a route may hold a proxy's password.
    #[serde(default, skip_serializing)]
    pub routes: Routes,
}

fn is_default<T: Default + PartialEq>(table: &T) -> bool {
    *table == T::default()
}

/// Timeouts and intervals. The defaults suit a single site; `docs/operate/wide-area.md` has those for distant sites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TimingConfig {
    /// Minimum time allowed for the primary's heartbeat. A small request or a NEW-VIEW may take twice as long, and a primary's term
    /// twelve times. Measured delays and failed views raise the timeout from this value. Safe: at least 250ms.
    #[serde(with = "duration")]
    pub base_timeout: Duration,
    /// Limit up to which a slow disk, a busy CPU or slow links raise the timeout. Repeated failed views can double the timeout
    /// beyond it, and the replica then logs a warning. Safe: at least 2s.
    #[serde(with = "duration")]
    pub max_timeout: Duration,
    /// Interval between the primary's heartbeats. Must be less than half of `base_timeout`. Safe: at least 20ms.
    #[serde(with = "duration")]
    pub heartbeat: Duration,
    /// Interval between the STATUS messages in which replicas report their progress. Safe: from 20ms to half of `base_timeout`,
    /// and at most 4s.
    #[serde(with = "duration")]
    pub status: Duration,
    /// Idle time after which the primary completes a checkpoint. It grows up to 16-fold while requests keep arriving after pauses.
    /// Safe: at least 100ms.
    #[serde(with = "duration")]
    pub idle_checkpoint: Duration,
    /// Maximum time that a proposal's timestamp may be ahead of the local clock. Safe: at least 500ms.
    #[serde(with = "duration")]
    pub clock_drift: Duration,
}

/// Resource limits. The resulting memory bound is logged at startup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// Maximum number of batches in flight. Give all replicas the same value, because backups hold back the batches beyond theirs.
    /// Safe: at most 16.
    pub pipeline: u64,
    /// Maximum number of requests in a batch. Safe: 512 to 2048.
    pub batch_requests: usize,
    /// Maximum number of requests waiting to be ordered. Safe: at least 1024.
    pub pending_requests: usize,
    /// Maximum bytes of requests waiting to be ordered. Requests relayed by replicas may use the same amount again.
    #[serde(deserialize_with = "size::deserialize")]
    pub pending_bytes: usize,
    /// Maximum bytes of batches held for agreement and for lagging replicas. Use the same value everywhere: a primary with a
    /// higher limit than the others may propose more than they accept, and is then replaced.
    #[serde(deserialize_with = "size::deserialize")]
    pub body_bytes: usize,
    /// Journal growth, in bytes, that triggers a snapshot and compaction. The first snapshot after a start comes earlier, so that
    /// replicas take turns. A quarter of it is the margin below which the space of deleted data is not reclaimed. A state
    /// on disk is saved three times as often.
    #[serde(deserialize_with = "size::deserialize")]
    pub journal_bytes: u64,
    /// Total rate at which state is served to lagging replicas; at least 1 MiB. A lower rate disturbs the cluster less, a higher
    /// one speeds up recovery.
    #[serde(deserialize_with = "size::deserialize_rate")]
    pub transfer_bytes_per_second: u64,
    /// Maximum number of client connections. One client may have 16, or two once half of the total are in use. Safe: at least 64.
    pub client_connections: usize,
    /// Per-client rate limit for requests and queries, with a burst of one second. Excess requests are refused as `Busy`. At most
    /// 100 queries a second are answered. Safe: at least 10.
    pub client_requests_per_second: u32,
}

/// Settings for a state that is kept on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct StorageConfig {
    /// Memory for the store's entries and their index. Half of it caches reads, and half holds the newest
    /// data. Any value works, but reads are slower if the index does not fit.
    #[serde(deserialize_with = "size::deserialize")]
    pub cache_bytes: u64,
}

/// Settings for this replica's turns as the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PrimaryConfig {
    /// Whether this replica asks the others to skip its turn as the primary. Set it at a distant site. The replica still votes.
    /// At most f replicas are skipped, and any further one takes a short turn.
    pub decline: bool,
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self { cache_bytes: DEFAULT_CACHE_BYTES }
    }
}

impl Default for TimingConfig {
    fn default() -> Self {
        let timing = Timing::default();
        Self {
            base_timeout: timing.base_timeout,
            max_timeout: timing.max_timeout,
            heartbeat: timing.heartbeat,
            status: timing.status,
            idle_checkpoint: timing.idle_checkpoint,
            clock_drift: timing.clock_drift,
        }
    }
}

impl Default for LimitsConfig {
    fn default() -> Self {
        let limits = Limits::default();
        Self {
            pipeline: limits.pipeline,
            batch_requests: limits.batch_requests,
            pending_requests: limits.pending_requests,
            pending_bytes: limits.pending_bytes,
            body_bytes: limits.body_bytes,
            journal_bytes: 64 << 20,
            transfer_bytes_per_second: 32 << 20,
            client_connections: 1024,
            client_requests_per_second: 50_000,
        }
    }
}

impl TimingConfig {
    pub(crate) fn timing(&self) -> Timing {
        Timing {
            base_timeout: self.base_timeout,
            max_timeout: self.max_timeout,
            heartbeat: self.heartbeat,
            status: self.status,
            idle_checkpoint: self.idle_checkpoint,
            clock_drift: self.clock_drift,
            // The answer to a fetch takes a round trip, for which the base timeout is chosen.
            fetch: self.base_timeout.checked_div(5).unwrap_or_default().clamp(Timing::default().fetch, Duration::from_secs(1)),
            ..Timing::default()
        }
    }
}

impl LimitsConfig {
    /// The first limit that is too low for the cluster's parameters.
    pub(crate) fn problem(&self, parameters: &Parameters) -> Option<String> {
        let batches = parameters.max_batch_bytes.saturating_mul(8);
        if self.body_bytes < batches {
            return Some(format!("limits.body_bytes must be at least eight batches, {batches} bytes"));
        }
        let is_too_low = self.pending_bytes < parameters.max_request_bytes.saturating_mul(2);
        is_too_low.then(|| "limits.pending_bytes must be at least two of the largest requests".to_owned())
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits {
            pipeline: self.pipeline,
            batch_requests: self.batch_requests,
            pending_requests: self.pending_requests,
            pending_bytes: self.pending_bytes,
            body_bytes: self.body_bytes,
            ..Limits::default()
        }
    }
}

impl ReplicaConfig {
    /// The settings of a replica with every default. `replicas` has the address of every replica of the genesis.
    pub fn new(replica: ReplicaId, listen: SocketAddr, replicas: Vec<String>) -> Self {
        Self {
            replica,
            listen,
            listen_clients: None,
            http: None,
            replicas,
            timing: TimingConfig::default(),
            limits: LimitsConfig::default(),
            network: NetworkConfig::default(),
            storage: StorageConfig::default(),
            primary: PrimaryConfig::default(),
            service: ServiceConfig::default(),
            tcp: TcpConfig::default(),
            routes: Routes::default(),
        }
    }

    /// The address of the HTTP monitoring endpoints.
    pub fn http_address(&self) -> SocketAddr {
        self.http.unwrap_or_else(|| (Ipv4Addr::LOCALHOST, self.listen.port()).into())
    }

    /// Returns an address that `replicas` lists twice. One of the two replicas is then unreachable, which `pbft doctor` reports.
    pub(crate) fn repeated_address(&self) -> Option<&String> {
        let mut known = BTreeSet::new();
        self.replicas.iter().find(|address| !known.insert(*address))
    }

    /// Validates the settings against the genesis. Returns the first problem as a sentence that names the setting.
    pub fn problem(&self, genesis: &Genesis) -> Option<String> {
        let (timing, limits) = (&self.timing, &self.limits);
        if self.listen_clients.is_some_and(|clients| clients.port() == self.listen.port() && clients.port() != 0) {
            return Some("listen and listen_clients must be different ports".to_owned());
        }
        if genesis.replica(self.replica).is_none() {
            return Some(format!("replica = {} is not in the genesis, which has {}", self.replica, genesis.replica_count()));
        }
        if self.replicas.len() != genesis.replica_count() {
            return Some(format!(
                "replicas lists {} addresses, the genesis has {} replicas",
                self.replicas.len(),
                genesis.replica_count()
            ));
        }
        if let Some(invalid) = malformed_address(&self.replicas) {
            let advice = address_mistake(invalid).filter(|_| invalid.contains("://"));
            let advice = advice.unwrap_or_else(|| "write it like \"alpha.example.org:7100\"".to_owned());
            return Some(pbft_text::without_credentials(&format!("{invalid:?} in replicas is not host:port: {advice}")));
        }
        if timing.heartbeat.saturating_mul(2) >= timing.base_timeout || timing.heartbeat < Duration::from_millis(1) {
            return Some("timing.heartbeat must be at least 1 ms and less than half of timing.base_timeout".to_owned());
        }
        if timing.status >= timing.base_timeout || timing.status < Duration::from_millis(1) {
            return Some("timing.status must be at least 1 ms and less than timing.base_timeout".to_owned());
        }
        if timing.idle_checkpoint < Duration::from_millis(1) {
            return Some("timing.idle_checkpoint must be at least 1 ms".to_owned());
        }
        if timing.max_timeout < timing.base_timeout {
            let (max, base) = (timing.max_timeout, timing.base_timeout);
            return Some(format!(
                "timing.max_timeout must not be less than timing.base_timeout, but they are {max:?} and {base:?}"
            ));
        }
        if limits.pipeline == 0 || limits.batch_requests == 0 || limits.pending_requests == 0 {
            return Some("limits.pipeline, limits.batch_requests and limits.pending_requests must be at least 1".to_owned());
        }
        if let Some(problem) = limits.problem(&genesis.parameters) {
            return Some(problem);
        }
        if limits.transfer_bytes_per_second < MIN_TRANSFER_RATE {
            return Some(format!(
                "limits.transfer_bytes_per_second must be at least {MIN_TRANSFER_RATE}, or state transfer requests time out"
            ));
        }
        None
    }
}

/// Returns the first address that is not of the form `host:port`.
fn malformed_address(addresses: &[String]) -> Option<&String> {
    addresses.iter().find(|text| !is_host_and_port(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_and_repeated_addresses_are_detected() {
        let addresses = |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let good = ["a.example.org:7100", "[::1]:7100", "a.example.org:7101"];
        assert_eq!(malformed_address(&addresses(&good)), None);
        for invalid in ["a.example.org", ":7100", "a.example.org:port", "a.example.org:70000", ""] {
            assert_eq!(malformed_address(&addresses(&[good[0], invalid])), Some(&invalid.to_owned()));
        }
        let config = |list: &[&str]| -> ReplicaConfig {
            toml::from_str(&format!("replica = 0\nlisten = \"0.0.0.0:7100\"\nreplicas = {list:?}")).unwrap()
        };
        assert_eq!(config(&good).repeated_address(), None);
        assert_eq!(config(&[good[0], good[1], good[0]]).repeated_address(), Some(&good[0].to_owned()));
    }
}
