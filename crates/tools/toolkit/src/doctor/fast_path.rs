//! Summarises how often batches commit in one round of votes, and who prevents it (R31). Missing that path is not a fault.

use pbft_message::{FastPathReport, ReplicaId};
use serde::Serialize;
use std::fmt;

/// A replica is named if it is late for at least this percentage of the batches.
const NAMED_PERCENT: u64 = 10;

/// The use of the fast path by recent batches. Each figure is the median of the replicas' reports, so that a liar cannot blame others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FastPathUse {
    /// The percentage of batches that took it.
    percent: u64,
    late: Vec<LateReplica>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct LateReplica {
    replica: ReplicaId,
    /// The percentage of batches that were committed before its PREPARE had arrived.
    percent: u64,
}

impl FastPathUse {
    /// `None` if no replica has counted a batch.
    pub fn of(reports: &[FastPathReport], replicas: impl Iterator<Item = ReplicaId>) -> Option<Self> {
        let lateness = |replica: ReplicaId| {
            let count = |report: &FastPathReport| report.late.iter().find(|(id, _)| *id == replica).map_or(0, |(_, count)| *count);
            median_percent(reports, count)
                .filter(|percent| *percent >= NAMED_PERCENT)
                .map(|percent| LateReplica { replica, percent })
        };
        Some(Self { percent: median_percent(reports, |report| report.fast)?, late: replicas.filter_map(lateness).collect() })
    }
}

fn median_percent(reports: &[FastPathReport], count: impl Fn(&FastPathReport) -> u64) -> Option<u64> {
    let percent =
        |report: &FastPathReport| count(report).saturating_mul(100).checked_div(report.fast.saturating_add(report.ordinary));
    let mut percents: Vec<u64> = reports.iter().filter_map(percent).collect();
    percents.sort_unstable();
    percents.get(percents.len().checked_sub(1)? / 2).map(|percent| 100.min(*percent))
}

impl fmt::Display for FastPathUse {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "fast path: {} % of recent batches committed in one round of votes", self.percent)?;
        let mut late = self.late.iter();
        late.try_for_each(|late| {
            write!(formatter, "; the vote of replica {} was late or missing for {} %", late.replica, late.percent)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_late_replica_is_named_whatever_a_liar_reports() {
        let summary = |reports: &[_]| FastPathUse::of(reports, (0..4).map(ReplicaId)).map(|summary| summary.to_string());
        let honest = FastPathReport { fast: 16, ordinary: 48, late: vec![(ReplicaId(0), 2), (ReplicaId(3), 48)] };
        let lie = FastPathReport { fast: 0, ordinary: 1, late: vec![(ReplicaId(1), u64::MAX), (ReplicaId(9), 1)] };
        assert_eq!(
            summary(&[honest.clone(), lie, honest]).unwrap(),
            "fast path: 25 % of recent batches committed in one round of votes; the vote of replica 3 was late or missing for 75 %"
        );
        assert_eq!(summary(&[FastPathReport::default()]), None);
    }
}
