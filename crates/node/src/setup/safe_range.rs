//! Replaces local settings that would destabilise a cluster or lock its operators out with the nearest safe values.
//!
//! Such a `config.toml` is not refused, because earlier releases accepted it and a replica must start after an upgrade.

use crate::setup::config::ReplicaConfig;
use pbft_text::duration;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Scheduling delays and a slow fsync routinely exceed a shorter timeout.
const MIN_BASE_TIMEOUT: Duration = Duration::from_millis(250);
/// The timeout must be able to grow until a view change with a full log completes.
const MIN_MAX_TIMEOUT: Duration = Duration::from_secs(2);
/// More frequent heartbeats and statuses only take time from agreement, and make a short delay look like a stalled replica.
const MIN_PERIOD: Duration = Duration::from_millis(20);
/// Lost messages are repeated only after a status, and a replica may wait two periods before it enters a new epoch.
const MAX_STATUS: Duration = Duration::from_secs(4);
/// With a shorter idle time, most requests wait behind padding.
const MIN_IDLE_CHECKPOINT: Duration = Duration::from_millis(100);
/// Synchronised clocks can differ by less than this, and a backup delays its votes by the excess.
const MIN_CLOCK_DRIFT: Duration = Duration::from_millis(500);
/// A request waits for all batches in flight, and its deadline does not grow with their number.
const PIPELINE: RangeInclusive<u64> = 1..=16;
/// Smaller batches cost too many votes for each request, and larger ones take too much of the backups' patience (R18).
const BATCH_REQUESTS: RangeInclusive<usize> = 512..=2048;
/// In a smaller pool, most requests of a burst are refused as `Busy`, and wait for their retries.
const MIN_PENDING_REQUESTS: usize = 1024;
/// A gateway and a few commands must not use up the connections, or no operator could connect.
const MIN_CLIENT_CONNECTIONS: usize = 64;
/// An operator's command sends several queries and a request in quick succession.
const MIN_CLIENT_RATE: u32 = 10;

/// One sentence for each setting that was replaced.
#[derive(Default)]
struct Replacements(Vec<String>);

impl Replacements {
    fn clamp<T: Copy + Ord>(&mut self, name: &str, value: &mut T, safe: RangeInclusive<T>, show: impl Fn(T) -> String) {
        let nearest = (*value).min(*safe.end()).max(*safe.start());
        if nearest != *value {
            let (given, used) = (show(*value), show(nearest));
            self.0.push(format!("{name} is {given}, which could disrupt the cluster: the replica uses {used} instead"));
            *value = nearest;
        }
    }

    fn time(&mut self, name: &str, value: &mut Duration, safe: RangeInclusive<Duration>) {
        self.clamp(&format!("timing.{name}"), value, safe, duration::display);
    }

    fn limit<T: Copy + Ord + ToString>(&mut self, name: &str, value: &mut T, safe: RangeInclusive<T>) {
        self.clamp(&format!("limits.{name}"), value, safe, |value| value.to_string());
    }
}

/// Moves each setting into its safe range. Returns a warning for each one that it has changed.
pub fn make_safe(ReplicaConfig { timing, limits, .. }: &mut ReplicaConfig) -> Vec<String> {
    let mut replaced = Replacements::default();
    replaced.time("base_timeout", &mut timing.base_timeout, MIN_BASE_TIMEOUT..=Duration::MAX);
    replaced.time("max_timeout", &mut timing.max_timeout, MIN_MAX_TIMEOUT..=Duration::MAX);
    replaced.time("heartbeat", &mut timing.heartbeat, MIN_PERIOD..=Duration::MAX);
    let half_timeout = timing.base_timeout.checked_div(2).unwrap_or_default();
    replaced.time("status", &mut timing.status, MIN_PERIOD..=half_timeout.min(MAX_STATUS));
    replaced.time("idle_checkpoint", &mut timing.idle_checkpoint, MIN_IDLE_CHECKPOINT..=Duration::MAX);
    replaced.time("clock_drift", &mut timing.clock_drift, MIN_CLOCK_DRIFT..=Duration::MAX);
    replaced.limit("pipeline", &mut limits.pipeline, PIPELINE);
    replaced.limit("batch_requests", &mut limits.batch_requests, BATCH_REQUESTS);
    replaced.limit("pending_requests", &mut limits.pending_requests, MIN_PENDING_REQUESTS..=usize::MAX);
    replaced.limit("client_connections", &mut limits.client_connections, MIN_CLIENT_CONNECTIONS..=usize::MAX);
    replaced.limit("client_requests_per_second", &mut limits.client_requests_per_second, MIN_CLIENT_RATE..=u32::MAX);
    replaced.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(settings: &str) -> ReplicaConfig {
        pbft_text::parse_toml(&format!("replica = 0\nlisten = '127.0.0.1:7100'\nreplicas = []\n{settings}")).unwrap()
    }

    #[test]
    fn an_unsafe_setting_is_replaced_by_the_nearest_safe_value_with_a_warning() {
        assert_eq!(make_safe(&mut config("")), [""; 0]);
        for (name, given, used) in [
            ("timing.base_timeout", "'3ms'", "'250ms'"),
            ("timing.max_timeout", "'500ms'", "'2s'"),
            ("timing.heartbeat", "'1ms'", "'20ms'"),
            ("timing.status", "'1ms'", "'20ms'"),
            ("timing.status", "'499ms'", "'250ms'"),
            ("timing.base_timeout = '1h'\ntiming.status", "'10m'", "'4s'"),
            ("timing.idle_checkpoint", "'1ms'", "'100ms'"),
            ("timing.clock_drift", "'0s'", "'500ms'"),
            ("limits.pipeline", "17", "16"),
            ("limits.batch_requests", "1", "512"),
            ("limits.batch_requests", "100000", "2048"),
            ("limits.pending_requests", "1", "1024"),
            ("limits.client_connections", "0", "64"),
            ("limits.client_requests_per_second", "0", "10"),
        ] {
            let [mut unsafe_config, mut safe] = [given, used].map(|value| config(&format!("{name} = {value}")));
            let warnings = make_safe(&mut unsafe_config);
            assert_eq!((make_safe(&mut safe), unsafe_config), (vec![], safe), "{name}");
            let advice = format!("uses {} instead", used.trim_matches('\''));
            assert!(warnings.len() == 1 && warnings[0].ends_with(&advice), "{warnings:?}");
        }
    }
}
