//! Derives recent throughput and latency samples from successive replica reports.

use pbft_message::{Lie, ReplicaId, ReplicaReport};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Number of samples kept, chosen to fit an 80-column terminal.
const MAX_SAMPLES: usize = 72;

/// The latest reports and the recent samples.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The epoch that the replica ids belong to.
    pub epoch: u64,
    /// The latest report of each replica that answered.
    pub reports: BTreeMap<ReplicaId, ReplicaReport>,
    /// The replica whose view the reports are, if the home is a replica's.
    pub seen_by: Option<ReplicaId>,
    /// The reason why too few replicas answer, if it is known.
    pub problem: Option<String>,
    /// The faults that verified evidence proves.
    pub lies: BTreeSet<Lie>,
    /// Requests per second, oldest sample first.
    pub throughput: VecDeque<u64>,
    /// Mean time from a request's arrival at a replica to its commit there, in microseconds, oldest sample first.
    pub latency: VecDeque<u64>,
}

impl History {
    /// Adds a sample from reports taken `elapsed` after the previous ones.
    pub fn add(&mut self, reports: BTreeMap<ReplicaId, ReplicaReport>, elapsed: Duration) {
        let pairs = || reports.iter().filter_map(|(id, now)| Some((self.reports.get(id)?, now)));
        // Use the median: a restarted replica counts from 0 again, and a lagging one catches up in bursts.
        let executed = pairs().map(|(before, now)| now.requests_executed.saturating_sub(before.requests_executed));
        let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
        let rate = median(executed.collect()).saturating_mul(1000).checked_div(millis).unwrap_or(0);
        let delays = pairs().filter_map(|(before, now)| mean_since(before.condition.commits, now.condition.commits));
        let latency = median(delays.collect());
        let is_first = self.reports.is_empty();
        self.reports = reports;
        if !is_first {
            push_sample(&mut self.throughput, rate);
            push_sample(&mut self.latency, latency);
        }
    }
}

/// The mean of the values added between two `(count, sum)` readings.
fn mean_since(before: (u64, u64), now: (u64, u64)) -> Option<u64> {
    now.1.saturating_sub(before.1).checked_div(now.0.saturating_sub(before.0))
}

fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
}

fn push_sample(values: &mut VecDeque<u64>, value: u64) {
    values.push_back(value);
    if values.len() > MAX_SAMPLES {
        values.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_admin::diagnosis::doctor::fixture::healthy;

    #[test]
    fn rates_are_the_median_over_replicas_per_sampling_interval() {
        let mut history = History::default();
        history.add(healthy().reports, Duration::ZERO);
        assert!(history.throughput.is_empty(), "a rate needs two samples");
        let mut later = healthy().reports;
        for (id, executed) in [(0, 500), (1, 510), (2, 490), (3, 100_000)] {
            let report = later.get_mut(&ReplicaId(id)).unwrap();
            report.requests_executed += executed;
            report.condition.commits = (report.condition.commits.0 + 100, report.condition.commits.1 + 250_000);
        }
        history.add(later, Duration::from_secs(2));
        assert_eq!((history.throughput.back(), history.latency.back()), (Some(&255), Some(&2_500)));
        let restarted = healthy().reports;
        history.add(restarted, Duration::from_secs(1));
        assert_eq!((history.throughput.back(), history.latency.back()), (Some(&0), Some(&0)));
        for _ in 0..100 {
            history.add(healthy().reports, Duration::from_secs(1));
        }
        assert_eq!(history.throughput.len(), MAX_SAMPLES);
    }
}
