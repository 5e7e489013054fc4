//! The settings of a test cluster.

use pbft_message::{NEWEST_PROTOCOL, Parameters};
use pbft_node::{LimitsConfig, TimingConfig};
use pbft_services::kv::NEWEST_STORE_VERSION;

/// The settings from which a [`Network`](crate::Network) is created.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of replicas.
    pub replicas: u32,
    /// The protocol parameters in the genesis.
    pub parameters: Parameters,
    /// The store's version in the genesis.
    pub store_version: u32,
    /// The protocol version in the genesis.
    pub protocol_version: u16,
    /// Each replica's timeouts.
    pub timing: TimingConfig,
    /// Each replica's resource limits.
    pub limits: LimitsConfig,
    /// If set, replicas connect through [`Links`](crate::Links) proxies with this seed.
    pub links: Option<u64>,
    /// Whether Byzantine replicas and development keys are allowed.
    pub test_network: bool,
}

impl Plan {
    /// A network of `replicas` replicas with default settings.
    pub fn of(replicas: u32) -> Self {
        Self {
            replicas,
            parameters: Parameters::default(),
            store_version: NEWEST_STORE_VERSION,
            protocol_version: NEWEST_PROTOCOL,
            timing: TimingConfig::default(),
            limits: LimitsConfig::default(),
            links: None,
            test_network: true,
        }
    }

    /// Routes the traffic between replicas through proxies with this seed.
    #[must_use]
    pub fn with_links(self, seed: u64) -> Self {
        Self { links: Some(seed), ..self }
    }

    /// Uses a small log window and journal, so that snapshots and state transfer happen after a few batches.
    #[must_use]
    pub fn with_short_log(mut self) -> Self {
        self.parameters.checkpoint_interval = 4;
        self.parameters.log_window = 8;
        self.limits.journal_bytes = 16 << 10;
        self
    }
}
