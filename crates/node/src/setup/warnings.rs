//! Finds settings that are valid but almost certainly not what was meant.

use crate::setup::config::ReplicaConfig;
use crate::setup::safe_range::make_safe;
use pbft_message::Genesis;
use pbft_text::{address_mistake, duration, size};
use std::net::SocketAddr;
use std::time::Duration;

/// A longer timer is probably a wrong unit.
const MAX_TIMER: Duration = Duration::from_secs(3600);
/// A smaller size is probably a number of MiB without its unit.
const MIN_JOURNAL_BYTES: u64 = 8 << 10;

/// Describes each doubtful setting of a replica in a sentence that names it.
pub fn config_warnings(config: &ReplicaConfig) -> Vec<String> {
    let (timing, limits) = (&config.timing, &config.limits);
    let mistakes = config.replicas.iter().filter_map(|address| address_mistake(address));
    let mut warnings: Vec<String> = mistakes.map(|mistake| format!("replicas: {mistake}")).collect();
    let mut addresses = config.replicas.iter().filter_map(|address| address.parse::<SocketAddr>().ok());
    if config.listen.ip().is_loopback() && addresses.any(|address| !address.ip().is_loopback()) {
        let (listen, port) = (config.listen, config.listen.port());
        warnings.push(format!("listen is {listen}, which replicas on other machines cannot reach: write \"0.0.0.0:{port}\""));
    }
    if let Some(address) = config.repeated_address() {
        warnings.push(format!("replicas lists {address:?} twice, so one of those replicas cannot be reached"));
    }
    let timers = [
        ("base_timeout", timing.base_timeout),
        ("max_timeout", timing.max_timeout),
        ("heartbeat", timing.heartbeat),
        ("status", timing.status),
        ("idle_checkpoint", timing.idle_checkpoint),
        ("clock_drift", timing.clock_drift),
    ];
    for (name, time) in timers.into_iter().filter(|(_, time)| *time > MAX_TIMER) {
        let time = duration::display(time).replace("month", " month");
        warnings.push(format!("timing.{name} is {time}: check the unit (M is months, m minutes, s seconds, ms milliseconds)"));
    }
    if limits.journal_bytes < MIN_JOURNAL_BYTES {
        let bytes = size::display(limits.journal_bytes);
        warnings.push(format!("limits.journal_bytes is only {bytes}: write a size with its unit, such as \"64MiB\""));
    }
    warnings.extend(make_safe(&mut config.clone()));
    warnings
}

/// Describes each doubtful setting of a genesis in a sentence that names it. The service's own settings are not examined.
pub fn genesis_warnings(genesis: &Genesis) -> Vec<String> {
    let mut warnings = Vec::new();
    if genesis.display_name().trim().is_empty() {
        warnings.push("the cluster's name is empty, so monitoring cannot tell it from others".to_owned());
    }
    match (genesis.clients.is_empty(), genesis.operators.is_empty()) {
        (true, true) => warnings.push("there are no clients and no operators, so nobody can ever use this cluster".to_owned()),
        (false, true) => warnings.push("there are no operators, so clients can never be added or revoked".to_owned()),
        _ => {}
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(rest: &str) -> Vec<String> {
        config_warnings(&pbft_text::parse_toml(&format!("replica = 0\nlisten = \"127.0.0.1:7100\"\n{rest}")).unwrap())
    }

    #[test]
    fn each_doubtful_setting_gives_one_warning() {
        assert_eq!(warnings("replicas = [\"127.0.0.1:7100\", \"localhost:7101\"]"), [""; 0]);
        for (rest, words) in [
            ("replicas = [\"http://127.0.0.1:7100\"]", "remove http://"),
            ("replicas = [\"10.0.0.2:7100\"]", "write \"0.0.0.0:7100\""),
            ("replicas = []\ntiming.clock_drift = \"5M\"", "timing.clock_drift is 5 months"),
            ("replicas = []\ntiming.clock_drift = \"0s\"", "timing.clock_drift is 0s"),
            ("replicas = []\ntiming.base_timeout = \"5ms\"", "timing.base_timeout is 5ms"),
            ("replicas = []\nlimits.journal_bytes = 64", "only 64 bytes"),
            ("replicas = []\nlimits.client_connections = 0", "the replica uses 64 instead"),
            ("replicas = []\nlimits.client_requests_per_second = 0", "the replica uses 10 instead"),
        ] {
            let found = warnings(rest);
            assert!(found.len() == 1 && found[0].contains(words), "{rest}: {found:?}");
        }
    }
}
