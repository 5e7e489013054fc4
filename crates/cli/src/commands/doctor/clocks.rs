//! Finds replicas whose clock skew approaches the limit on proposed timestamps (R3).

use super::finding::Finding;
use super::observation::Observation;
use pbft_message::ReplicaReport;

/// Warns at half of the limit, like the `PbftClocksDiffer` alert. All clocks were read within one round trip.
pub fn find(observed: &Observation) -> Vec<Finding> {
    let mut clocks: Vec<u64> = observed.reports.values().map(|report| report.condition.clock).collect();
    clocks.sort_unstable();
    // With a quorum of reports, f faulty replicas cannot move the median outside the range of the correct clocks.
    let Some(median) = clocks.get(clocks.len() / 2).copied() else { return Vec::new() };
    observed.reports.values().filter_map(|report| skewed(report, median)).collect()
}

fn skewed(report: &ReplicaReport, median: u64) -> Option<Finding> {
    let (id, clock, bound) = (report.replica, report.condition.clock, report.condition.clock_drift);
    let skew = clock.abs_diff(median);
    if skew <= bound / 2 {
        return None;
    }
    let (direction, harm) = match clock > median {
        true => ("ahead of", "its proposals as primary are delayed, and it is replaced"),
        false => ("behind", "it cannot vote for the other replicas' proposals"),
    };
    let message = format!(
        "the clock of replica {id} is {:.1} s {direction} the others'; beyond {:.1} s (timing.clock_drift) {harm}",
        skew as f64 / 1e6,
        bound as f64 / 1e6
    );
    let finding = Finding::warning(
        "ClockSkew",
        Some(id.0),
        message,
        "Correct its clock and synchronise it with NTP (chrony, systemd-timesyncd)",
    );
    Some(finding)
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy};
    use super::*;
    use pbft_message::ReplicaId;

    #[test]
    fn skew_above_half_the_bound_is_reported_in_both_directions() {
        assert_eq!(find(&healthy()), []);
        let skew = |micros: i64| {
            let mut observed = healthy();
            let condition = &mut observed.reports.get_mut(&ReplicaId(1)).unwrap().condition;
            condition.clock = condition.clock.saturating_add_signed(micros);
            find(&observed)
        };
        assert_eq!(skew(2_400_000), []);
        assert_eq!(codes(&skew(2_600_000)), [("ClockSkew", Some(1))]);
        assert!(skew(7_000_000)[0].message.contains("7.0 s ahead of"));
        assert!(skew(-7_000_000)[0].message.contains("7.0 s behind"));
    }
}
