//! Compares the round-trip times between replicas with their timers and their minimum bandwidth, and finds a distant primary.

use super::finding::{Finding, Severity};
use super::observation::{Observation, name_replicas};
use crate::ceremony::profile::{Profile, Tuning};
use pbft_message::{LinkReport, ReplicaId};
use pbft_network::NetworkConfig;
use pbft_text::{duration, size};
use std::time::Duration;

/// Round trips that the base timeout must cover: two to order a relayed request, and three to recover from a lost packet.
const ROUND_TRIPS_PER_TIMEOUT: u32 = 5;
/// The bytes per round trip that a connection can be relied on to carry when it is new or loses packets.
const RELIABLE_WINDOW: f64 = 65_536.0;
/// The recommendation is the `wan` profile, slowed down by one of these factors.
const SLOWDOWNS: [u32; 4] = [1, 2, 4, 8];
/// A primary is distant if its round trip to a quorum is at least twice that of f + 1 other replicas, and longer by this much.
const MIN_GAIN: Duration = Duration::from_millis(20);
const HOW: &str = "in config.toml, then restart the replicas one at a time (docs/operate/wide-area.md)";

pub fn find(observed: &Observation) -> Vec<Finding> {
    [short_timeouts(observed), high_bandwidths(observed), distant_primary(observed)].into_iter().flatten().collect()
}

fn short_timeouts(observed: &Observation) -> Option<Finding> {
    let is_short = |report: &LinkReport, round_trip| !covers(Duration::from_millis(report.base_timeout), round_trip);
    let (replicas, round_trip) = affected(observed, is_short)?;
    let timing = recommended(round_trip).timing;
    let [base, max, heartbeat, status] =
        [timing.base_timeout, timing.max_timeout, timing.heartbeat, timing.status].map(duration::display);
    let message = format!(
        "round trips take up to {} ms, and timing.base_timeout of {replicas} covers fewer than {ROUND_TRIPS_PER_TIMEOUT} of them: \
         a correct primary may be replaced",
        round_trip.as_millis()
    );
    let action = format!(
        "Set base_timeout = {base:?}, max_timeout = {max:?}, heartbeat = {heartbeat:?} and status = {status:?} under [timing] {HOW}"
    );
    Some(Finding::warning("TimeoutTooShort", None, message, action))
}

fn high_bandwidths(observed: &Observation) -> Option<Finding> {
    let is_high =
        |report: &LinkReport, round_trip: Duration| f64::from(report.min_bandwidth) * round_trip.as_secs_f64() > RELIABLE_WINDOW;
    let (replicas, round_trip) = affected(observed, is_high)?;
    let bandwidth = size::display(recommended(round_trip).network.min_bandwidth.into()).replace(' ', "");
    let message = format!(
        "round trips take up to {} ms, and such links may not sustain network.min_bandwidth of {replicas}: large requests may \
         cause view changes",
        round_trip.as_millis()
    );
    Some(Finding::warning("BandwidthTooHigh", None, message, format!("Set min_bandwidth = {bandwidth:?} under [network] {HOW}")))
}

fn distant_primary(observed: &Observation) -> Option<Finding> {
    let genesis = &observed.genesis;
    let members_of = |view| observed.reports.values().filter(|report| report.active && report.view == view).count();
    let view = observed.reports.values().map(|report| report.view).find(|view| members_of(*view) > genesis.quorum())?;
    let primary = genesis.primary(view);
    let own = quorum_round_trip(observed, primary)?;
    let mut all: Vec<Duration> = genesis.replica_ids().filter_map(|id| quorum_round_trip(observed, id)).collect();
    all.sort_unstable();
    let near = *all.get(genesis.max_faulty())?;
    if own < near.saturating_add(near.max(MIN_GAIN)) {
        return None;
    }
    let message = format!(
        "replica {primary} is the primary now, and its round trip to a quorum takes {} ms, whereas other replicas need {} ms: every \
         write is slower in its turns",
        own.as_millis(),
        near.as_millis()
    );
    let action = "Set decline = true under [primary] in that replica's config.toml, and restart it (docs/operate/wide-area.md)";
    Some(Finding { severity: Severity::Ok, ..Finding::warning("DistantPrimary", Some(primary.0), message, action) })
}

/// The round trip to the nearest peers that form a quorum with this replica.
fn quorum_round_trip(observed: &Observation, id: ReplicaId) -> Option<Duration> {
    let report = observed.links.get(&id)?;
    let peers = observed.genesis.replica_ids().filter(|peer| *peer != id);
    let mut times: Vec<Duration> = peers.filter_map(|peer| report.round_trip(peer)).collect();
    times.sort_unstable();
    times.get(observed.genesis.quorum().saturating_sub(2)).copied()
}

fn covers(timeout: Duration, round_trip: Duration) -> bool {
    timeout >= round_trip.saturating_mul(ROUND_TRIPS_PER_TIMEOUT)
}

/// Names the replicas whose settings do not suit their slowest link, and returns the slowest of those round trips.
fn affected(observed: &Observation, is_unsuitable: impl Fn(&LinkReport, Duration) -> bool) -> Option<(String, Duration)> {
    let links = observed.links.iter().filter_map(|(id, report)| Some((*id, report, slowest_link(observed, *id, report)?)));
    let (replicas, round_trips): (Vec<_>, Vec<_>) =
        links.filter(|(_, report, round_trip)| is_unsuitable(report, *round_trip)).map(|(id, _, time)| (id, time)).unzip();
    Some((name_replicas(replicas), round_trips.into_iter().max()?))
}

/// A link counts with the lower figure of its two ends, so that one false report does not raise the recommendation.
fn slowest_link(observed: &Observation, id: ReplicaId, report: &LinkReport) -> Option<Duration> {
    let peers = observed.genesis.replica_ids().filter(|peer| *peer != id);
    let round_trip = |peer| {
        let own = report.round_trip(peer)?;
        Some(observed.links.get(&peer).and_then(|theirs| theirs.round_trip(id)).map_or(own, |theirs| theirs.min(own)))
    };
    peers.filter_map(round_trip).max()
}

fn recommended(round_trip: Duration) -> Tuning {
    let wan = Profile::Wan.tuning();
    let timeout = |factor| wan.timing.base_timeout.saturating_mul(factor);
    let [.., largest] = SLOWDOWNS;
    let factor = SLOWDOWNS.into_iter().find(|factor| covers(timeout(*factor), round_trip)).unwrap_or(largest);
    let network = NetworkConfig::with_min_bandwidth(wan.network.min_bandwidth.div_ceil(factor));
    Tuning { network, ..wan.clone().with_base_timeout(timeout(factor)) }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy};
    use super::*;

    /// A cluster with these settings, in which every round trip takes `millis`.
    fn cluster(tuning: &Tuning, millis: u64) -> Observation {
        let mut observed = healthy();
        let report = LinkReport {
            base_timeout: tuning.timing.base_timeout.as_millis() as u64,
            min_bandwidth: tuning.network.min_bandwidth,
            round_trips: observed.genesis.replica_ids().map(|peer| (peer, millis.saturating_mul(1000))).collect(),
        };
        observed.links = observed.genesis.replica_ids().map(|id| (id, report.clone())).collect();
        observed
    }

    #[test]
    fn each_profile_suits_its_range_of_round_trips() {
        let found = |profile: Profile, millis| codes(&find(&cluster(&profile.tuning(), millis)));
        assert_eq!(found(Profile::Lan, 31), []);
        assert_eq!(found(Profile::Lan, 100), [("BandwidthTooHigh", None)]);
        assert_eq!(found(Profile::Lan, 101), [("TimeoutTooShort", None), ("BandwidthTooHigh", None)]);
        assert_eq!(found(Profile::Wan, 400), []);
        assert_eq!(found(Profile::Wan, 401), [("TimeoutTooShort", None)]);
    }

    #[test]
    fn the_recommended_settings_cure_the_findings() {
        for millis in [50, 150, 400, 401, 900, 3200] {
            assert_eq!(find(&cluster(&recommended(Duration::from_millis(millis)), millis)), [], "{millis}");
        }
        let found = find(&cluster(&Tuning::default(), 150));
        assert!(found[0].message.contains("150 ms") && found[0].message.contains("replicas 0, 1, 2 and 3"), "{found:?}");
        let timers = r#"base_timeout = "2s", max_timeout = "16s", heartbeat = "400ms" and status = "400ms""#;
        assert!(found[0].action.contains(timers) && found[1].action.contains(r#"min_bandwidth = "128KiB""#), "{found:?}");
    }

    #[test]
    fn only_a_primary_that_is_much_farther_than_the_others_is_told_to_decline() {
        let found = |far: u32, near_millis, far_micros| {
            let mut observed = cluster(&Profile::Wan.tuning(), near_millis);
            for (id, report) in &mut observed.links {
                report
                    .round_trips
                    .iter_mut()
                    .filter(|(peer, _)| [id.0, peer.0].contains(&far))
                    .for_each(|link| link.1 = far_micros);
            }
            codes(&find(&observed))
        };
        assert_eq!(found(0, 20, 150_000), [("DistantPrimary", Some(0))]);
        assert_eq!([found(3, 20, 150_000), found(0, 80, 150_000), found(0, 1, 20_000)], [[]; 3]);
    }

    #[test]
    fn a_round_trip_that_the_other_end_contradicts_is_ignored() {
        let mut observed = cluster(&Tuning::default(), 1);
        let lie = cluster(&Tuning::default(), u64::MAX).links.remove(&ReplicaId(2)).unwrap();
        observed.links.insert(ReplicaId(2), lie);
        assert_eq!(find(&observed), []);
        observed.links.retain(|id, _| *id == ReplicaId(2));
        assert!(find(&observed)[0].action.contains(r#"base_timeout = "16s""#), "the recommendation is bounded");
    }
}
