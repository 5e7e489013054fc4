//! Scales the replicas' timers for a cluster that shares one machine.

use pbft_node::TimingConfig;
use pbft_toolkit::profile::Profile;
use std::time::Duration;

/// Maximum replicas per core for the default timers. With more, ordering a batch under load takes as long as the timeout.
const REPLICAS_PER_CORE: usize = 5;

/// The profile's base timeout, or a longer one if there are too many replicas per core.
pub fn suitable_timeout(profile: Profile, replicas: u32, cores: usize) -> Duration {
    let capacity = u32::try_from(cores.saturating_mul(REPLICAS_PER_CORE)).unwrap_or(u32::MAX);
    let for_load = TimingConfig::default().base_timeout.saturating_mul(replicas.div_ceil(capacity));
    for_load.max(profile.tuning().timing.base_timeout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_scale_with_replicas_per_core() {
        let tuning =
            |profile: Profile, replicas, cores| profile.tuning().with_base_timeout(suitable_timeout(profile, replicas, cores));
        assert_eq!(tuning(Profile::Lan, 10, 2), Profile::Lan.tuning());
        assert_eq!(tuning(Profile::Lan, 31, 8), Profile::Lan.tuning());
        assert_eq!(tuning(Profile::Wan, 31, 2), Profile::Wan.tuning());
        let crowded = tuning(Profile::Lan, 31, 2).timing;
        assert_eq!([crowded.base_timeout, crowded.status].map(|time| time.as_millis()), [2000, 400]);
    }
}
