//! Scales the replicas' timers for a cluster that shares one machine.

use pbft_node::TimingConfig;
use std::time::Duration;

/// Maximum replicas per core for the default timers. With more, ordering a batch under load takes as long as the timeout.
const REPLICAS_PER_CORE: usize = 5;

/// The default base timeout, multiplied if there are too many replicas per core.
pub fn suitable_timeout(replicas: u32, cores: usize) -> Duration {
    let capacity = u32::try_from(cores.saturating_mul(REPLICAS_PER_CORE)).unwrap_or(u32::MAX);
    TimingConfig::default().base_timeout.saturating_mul(replicas.div_ceil(capacity))
}

/// The default timers, scaled in proportion to `base_timeout`.
pub fn timers(base_timeout: Duration) -> TimingConfig {
    let default = TimingConfig::default();
    let factor = base_timeout.div_duration_f64(default.base_timeout);
    let scale = |time: Duration| Duration::try_from_secs_f64(time.as_secs_f64() * factor).unwrap_or(base_timeout);
    let [max_timeout, heartbeat, status, idle_checkpoint] =
        [default.max_timeout, default.heartbeat, default.status, default.idle_checkpoint].map(scale);
    TimingConfig { base_timeout, max_timeout, heartbeat, status, idle_checkpoint, ..default }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_scale_with_replicas_per_core() {
        assert_eq!(timers(suitable_timeout(10, 2)), TimingConfig::default());
        assert_eq!(timers(suitable_timeout(31, 8)), TimingConfig::default());
        let crowded = timers(suitable_timeout(31, 2));
        assert_eq!([crowded.base_timeout, crowded.status].map(|time| time.as_millis()), [2000, 400]);
    }
}
