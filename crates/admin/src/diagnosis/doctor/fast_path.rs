//! Summarises how often batches commit in one round of votes, and who prevents it (R31). Missing that path is not a fault.

use pbft_message::{FastPathReport, ReplicaId};
use serde::Serialize;
use std::collections::BTreeMap;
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
    /// The other replicas that are late according to its own report alone. A primary saves its vote while it misses theirs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blames: Vec<ReplicaId>,
}

impl FastPathUse {
    /// `None` if no replica has counted a batch.
    pub(super) fn of(reports: &BTreeMap<ReplicaId, FastPathReport>, replicas: impl Iterator<Item = ReplicaId>) -> Option<Self> {
        let (late, timely): (Vec<ReplicaId>, Vec<ReplicaId>) = replicas.partition(|id| lateness(reports.values(), *id).is_some());
        let describe = |replica: ReplicaId| {
            let blames = timely.iter().copied().filter(|other| lateness(reports.get(&replica), *other).is_some()).collect();
            Some(LateReplica { replica, percent: lateness(reports.values(), replica)?, blames })
        };
        let late = late.into_iter().filter_map(describe).collect();
        Some(Self { percent: median_percent(reports.values(), |report| report.fast)?, late })
    }
}

/// The percentage of batches for which a replica was late, if it is high enough to name it.
fn lateness<'a>(reports: impl IntoIterator<Item = &'a FastPathReport>, replica: ReplicaId) -> Option<u64> {
    let count = |report: &FastPathReport| report.late.iter().find(|(id, _)| *id == replica).map_or(0, |(_, count)| *count);
    median_percent(reports, count).filter(|percent| *percent >= NAMED_PERCENT)
}

fn median_percent<'a>(
    reports: impl IntoIterator<Item = &'a FastPathReport>,
    count: impl Fn(&FastPathReport) -> u64,
) -> Option<u64> {
    let percent =
        |report: &FastPathReport| count(report).saturating_mul(100).checked_div(report.fast.saturating_add(report.ordinary));
    let mut percents: Vec<u64> = reports.into_iter().filter_map(percent).collect();
    percents.sort_unstable();
    percents.get(percents.len().checked_sub(1)? / 2).map(|percent| 100.min(*percent))
}

impl fmt::Display for FastPathUse {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "fast path: {} % of recent batches committed in one round of votes", self.percent)?;
        for LateReplica { replica, percent, blames } in &self.late {
            write!(formatter, "; the vote of replica {replica} was late or missing for {percent} %")?;
            blames.iter().try_for_each(|other| write!(formatter, ", and it says that it misses the votes of replica {other}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(reports: &[FastPathReport]) -> Option<String> {
        let ids = (0..4).map(ReplicaId);
        FastPathUse::of(&ids.clone().zip(reports.iter().cloned()).collect(), ids).map(|summary| summary.to_string())
    }

    #[test]
    fn a_backup_that_is_late_only_for_the_primary_is_named_too() {
        let reports = [3, 0, 0, 0].map(|id| FastPathReport { fast: 0, ordinary: 64, late: vec![(ReplicaId(id), 64)] });
        let expected = "the vote of replica 0 was late or missing for 100 %, and it says that it misses the votes of replica 3";
        assert_eq!(summary(&reports).unwrap().split_once("; ").unwrap().1, expected);
    }

    #[test]
    fn the_late_replica_is_named_whatever_a_liar_reports() {
        let honest = FastPathReport { fast: 16, ordinary: 48, late: vec![(ReplicaId(0), 2), (ReplicaId(3), 48)] };
        let lie = FastPathReport { fast: 0, ordinary: 1, late: vec![(ReplicaId(1), u64::MAX), (ReplicaId(9), 1)] };
        assert_eq!(
            summary(&[honest.clone(), lie, honest]).unwrap(),
            "fast path: 25 % of recent batches committed in one round of votes; the vote of replica 3 was late or missing for 75 %"
        );
        assert_eq!(summary(&[FastPathReport::default()]), None);
    }
}
