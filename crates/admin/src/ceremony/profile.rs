//! Profiles: matching timers and minimum bandwidth for a kind of network.

use pbft_network::NetworkConfig;
use pbft_node::TimingConfig;
use pbft_protocol::Bandwidth;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The kind of network between the replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// One site: the default settings.
    #[default]
    Lan,
    /// Distant sites.
    Wan,
}

/// The settings that depend on the network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tuning {
    /// The replicas' timers.
    pub timing: TimingConfig,
    /// The `[network]` table of the replicas and the clients.
    pub network: NetworkConfig,
}

impl Profile {
    /// The profile that a home's `[network]` table resembles.
    pub fn like(network: NetworkConfig) -> Self {
        if network.min_bandwidth < NetworkConfig::default().min_bandwidth { Self::Wan } else { Self::Lan }
    }

    /// The profile's settings.
    pub fn tuning(self) -> Tuning {
        match self {
            Self::Lan => Tuning::default(),
            Self::Wan => Tuning {
                timing: TimingConfig {
                    base_timeout: Duration::from_secs(2),
                    max_timeout: Duration::from_secs(16),
                    heartbeat: Duration::from_millis(400),
                    status: Duration::from_millis(400),
                    ..TimingConfig::default()
                },
                network: NetworkConfig::with_min_bandwidth(Bandwidth::WAN.bytes_per_second()),
            },
        }
    }
}

impl Tuning {
    /// Scales the timers in proportion to `base_timeout`.
    pub fn with_base_timeout(self, base_timeout: Duration) -> Self {
        let Self { timing, network } = self;
        let factor = base_timeout.div_duration_f64(timing.base_timeout);
        let scale = |time: Duration| Duration::try_from_secs_f64(time.as_secs_f64() * factor).unwrap_or(base_timeout);
        let [max_timeout, heartbeat, status, idle_checkpoint] =
            [timing.max_timeout, timing.heartbeat, timing.status, timing.idle_checkpoint].map(scale);
        Self { timing: TimingConfig { base_timeout, max_timeout, heartbeat, status, idle_checkpoint, ..timing }, network }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_setting_is_the_default_of_the_protocol() {
        assert_eq!(Bandwidth::new(Profile::Lan.tuning().network.min_bandwidth), Bandwidth::default());
    }
}
