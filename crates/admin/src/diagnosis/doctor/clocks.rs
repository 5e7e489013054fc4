//! Finds replicas whose clock skew approaches the limit on proposed timestamps, and an agreed time that is ahead (R3).

use super::finding::Finding;
use super::observation::Observation;
use pbft_message::ReplicaReport;

/// The lead of the agreed time over the clocks from which it is reported, in microseconds.
const MAX_LEAD: u64 = 60_000_000;
/// Half of the lead of a client's clock at which the store refuses its leases (R25).
const MAX_CLIENT_LEAD: u64 = 15_000_000;

/// Warns at half of the limit, like the `PbftClocksDiffer` alert. All clocks were read within one round trip.
pub fn find(observed: &Observation) -> Vec<Finding> {
    let mut clocks: Vec<u64> = observed.reports.values().map(|report| report.condition.clock).collect();
    clocks.sort_unstable();
    // With a quorum of reports, f faulty replicas cannot move the median outside the range of the correct clocks.
    // If they form two equal groups, this machine's clock decides between them.
    let middle = [clocks.len().saturating_sub(1) / 2, clocks.len() / 2].into_iter().filter_map(|index| clocks.get(index).copied());
    let Some(median) = middle.min_by_key(|clock| clock.abs_diff(observed.own_clock)) else { return Vec::new() };
    let of_replicas = observed.reports.values().filter_map(|report| skewed(report, median));
    of_replicas.chain(time_ahead(observed, median)).chain(client_ahead(observed, median)).collect()
}

fn client_ahead(observed: &Observation, median: u64) -> Option<Finding> {
    // Only the store has leases.
    if observed.genesis.service.program {
        return None;
    }
    let lead = observed.own_clock.checked_sub(median).filter(|lead| *lead > MAX_CLIENT_LEAD && observed.uses_data)?;
    let seconds = lead / 1_000_000;
    let message =
        format!("this machine's clock is {seconds} s ahead of the replicas'; beyond 30 s, its leases and locks are refused");
    Some(Finding::warning("ClientClockAhead", None, message, "Synchronise the clocks with NTP (chrony, systemd-timesyncd)"))
}

/// The agreed time never goes back, so it shows that the clocks were ahead.
fn time_ahead(observed: &Observation, median: u64) -> Option<Finding> {
    let lead = observed.supported(&observed.agreed_times)?.checked_sub(median).filter(|lead| *lead > MAX_LEAD)?;
    let message = format!(
        "the agreed time is {} s ahead of the replicas' clocks, which have been set back; leases may expire that much too late",
        lead / 1_000_000
    );
    let action = "Check the time source. Store version 3 or later (pbft change version) corrects new leases and those of up to 60 s \
                  by itself; revoke any other whose holder is gone";
    Some(Finding::warning("TimeAhead", None, message, action))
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
    fn the_own_clock_is_checked_and_decides_between_two_equal_groups() {
        let mut observed = healthy();
        observed.reports.values_mut().take(2).for_each(|report| report.condition.clock = 1_010_000_000);
        assert_eq!(codes(&find(&observed)), [("ClockSkew", Some(0)), ("ClockSkew", Some(1))]);
        assert_eq!(codes(&find(&Observation { own_clock: 1_016_000_000, ..healthy() })), [("ClientClockAhead", None)]);
    }

    #[test]
    fn an_agreed_time_that_is_over_a_minute_ahead_is_reported_if_a_correct_replica_claims_it() {
        let found = |leads: [u64; 3]| {
            let clock = healthy().reports[&ReplicaId(0)].condition.clock;
            let agreed_times =
                (0..).map(ReplicaId).zip(leads.map(|seconds| clock.saturating_add(seconds.saturating_mul(1_000_000)))).collect();
            find(&Observation { agreed_times, ..healthy() })
        };
        assert_eq!([found([60; 3]), found([3600, 0, 0])], [[], []]);
        assert_eq!(codes(&found([3600, 3600, 0])), [("TimeAhead", None)]);
        assert!(found([3600; 3])[0].message.contains("is 3600 s ahead"));
    }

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
