//! Scrapes a replica's `/metrics` page. If the page is unavailable, the figures derived from it are absent from the report.

use pbft_node::{PageLimits, fetch_page};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// The time is long enough for a busy replica.
const LIMITS: PageLimits = PageLimits { time: Duration::from_secs(2), bytes: 4 << 20 };

/// The samples of a page in Prometheus text format, keyed by name and labels as they appear on the page.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics(BTreeMap<String, f64>);

impl Metrics {
    /// Fetches a replica's metrics. Returns `None` if the request fails.
    pub async fn scrape(address: SocketAddr) -> Option<Self> {
        let (is_ok, text) = fetch_page(address, "/metrics", LIMITS).await.ok()?;
        is_ok.then(|| Self::parse(&text))
    }

    fn parse(text: &str) -> Self {
        let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
            // Label values may contain spaces, so split at the last one.
            let (name, value) = line.trim_end().rsplit_once(' ')?;
            Some((name.to_owned(), value.parse().ok()?))
        });
        Self(samples.collect())
    }

    /// The sum of a metric over all its labels.
    pub fn sum(&self, metric: &str) -> f64 {
        self.0.iter().filter(|(name, _)| name.split('{').next() == Some(metric)).map(|(_, value)| value).sum()
    }

    /// The increase of a counter since `earlier`, or `None` if the replica does not export it.
    pub fn increase(&self, earlier: &Self, counter: &str) -> Option<f64> {
        Some(self.0.get(counter)? - earlier.0.get(counter).copied().unwrap_or(0.0))
    }

    /// The increase of a counter that has one label, keyed by the label's value.
    pub fn increase_by_label(&self, earlier: &Self, counter: &str) -> BTreeMap<String, f64> {
        let value = |name: &str| {
            let labels = name.strip_prefix(counter)?.strip_prefix('{')?;
            Some(labels.split('"').nth(1)?.to_owned())
        };
        self.0.keys().filter_map(|name| Some((value(name)?, self.increase(earlier, name)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "# HELP pbft_journal_syncs_total Fsyncs.\n# TYPE pbft_journal_syncs_total counter\n\
         pbft_journal_syncs_total 10\npbft_stage_cpu_seconds_total{stage=\"verify\"} 1.5\n";
    const AFTER: &str = "pbft_journal_syncs_total 30\npbft_stage_cpu_seconds_total{stage=\"verify\"} 2.0\n\
         pbft_stage_cpu_seconds_total{stage=\"hash\"} 0.25\n";

    #[test]
    fn a_missing_counter_is_none_not_zero() {
        let (before, after) = (Metrics::parse(BEFORE), Metrics::parse(AFTER));
        assert_eq!(after.increase(&before, "pbft_journal_syncs_total"), Some(20.0));
        assert_eq!(after.increase(&before, "pbft_batches_executed_total"), None);
        assert_eq!([after.sum("pbft_stage_cpu_seconds_total"), after.sum("pbft_stage")], [2.25, 0.0]);
        let stages = after.increase_by_label(&before, "pbft_stage_cpu_seconds_total");
        assert_eq!(stages, BTreeMap::from([("hash".to_owned(), 0.25), ("verify".to_owned(), 0.5)]));
    }
}
