//! The timers of a cluster whose replicas share one machine.

use pbft_node::TimingConfig;
use std::time::Duration;

/// The default timers suit so many replicas on one core. With more, a batch under load takes as long as the time-out.
const REPLICAS_A_CORE: usize = 5;

/// The default time-out, or a multiple of it where replicas crowd the cores.
pub fn suitable_timeout(replicas: u32, cores: usize) -> Duration {
    let room = u32::try_from(cores.saturating_mul(REPLICAS_A_CORE)).unwrap_or(u32::MAX);
    TimingConfig::default().base_timeout.saturating_mul(replicas.div_ceil(room))
}

/// The default timers, stretched to this time-out.
pub fn timers(base_timeout: Duration) -> TimingConfig {
    let usual = TimingConfig::default();
    let factor = base_timeout.div_duration_f64(usual.base_timeout);
    let stretched = |time: Duration| Duration::try_from_secs_f64(time.as_secs_f64() * factor).unwrap_or(base_timeout);
    let [max_timeout, heartbeat, status, idle_checkpoint] =
        [usual.max_timeout, usual.heartbeat, usual.status, usual.idle_checkpoint].map(stretched);
    TimingConfig { base_timeout, max_timeout, heartbeat, status, idle_checkpoint, ..usual }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_are_the_default_ones_unless_replicas_crowd_the_cores() {
        assert_eq!(timers(suitable_timeout(10, 2)), TimingConfig::default());
        assert_eq!(timers(suitable_timeout(31, 8)), TimingConfig::default());
        let crowded = timers(suitable_timeout(31, 2));
        assert_eq!([crowded.base_timeout, crowded.status].map(|time| time.as_millis()), [2000, 400]);
    }
}
