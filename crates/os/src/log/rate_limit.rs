//! Rate limiting of log lines per call site.

use crate::log::output;
use crate::log::queue::LineQueue;
use pbft_protocol::Bucket;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Each call site may log one line per interval, after a burst of 50 lines.
const INTERVAL: Duration = Duration::from_millis(100);
const BURST: Duration = Duration::from_secs(5);

/// Interval between reports of dropped lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The log levels, most severe first.
const LEVELS: [Level; 5] = [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE];

/// Log lines of this process, by level.
static LINES: [AtomicU64; LEVELS.len()] = [const { AtomicU64::new(0) }; LEVELS.len()];
static DROPPED: AtomicU64 = AtomicU64::new(0);
/// Lines dropped since the last report, by event name.
static UNREPORTED: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

/// Returns the number of lines logged at each level, and the number dropped.
pub fn line_counts() -> (impl Iterator<Item = (Level, u64)>, u64) {
    let counts = LEVELS.into_iter().zip(&LINES).map(|(level, count)| (level, count.load(Ordering::Relaxed)));
    (counts, DROPPED.load(Ordering::Relaxed).saturating_add(output::queue().map_or(0, LineQueue::dropped)))
}

/// Periodically logs how many lines were dropped.
pub async fn report_dropped_periodically() {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        report_dropped();
    }
}

/// Logs how many lines were dropped since the last report.
pub fn report_dropped() {
    if let Some(lines) = output::queue().and_then(LineQueue::take_unreported) {
        tracing::warn!(event = "lines_left_out", what = "unwritten", lines, "dropped log lines that standard error did not accept");
    }
    let unreported = std::mem::take(&mut *UNREPORTED.lock().unwrap_or_else(PoisonError::into_inner));
    for (what, lines) in unreported {
        tracing::warn!(event = "lines_left_out", what, lines, "dropped log lines that exceeded the rate limit");
    }
}

/// The file and line of a log statement.
type CallSite = (Option<&'static str>, Option<u32>);

/// Limits the rate of each log statement, so that a peer that can provoke one cannot fill the disk or bury other lines.
#[derive(Debug)]
pub struct LogRateLimiter {
    started: Instant,
    buckets: Mutex<BTreeMap<CallSite, Bucket>>,
}

impl Default for LogRateLimiter {
    fn default() -> Self {
        Self { started: Instant::now(), buckets: Mutex::default() }
    }
}

impl LogRateLimiter {
    fn admits(&self, metadata: &Metadata<'static>) -> bool {
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        buckets.entry((metadata.file(), metadata.line())).or_default().take(INTERVAL, BURST, self.started.elapsed()).is_ok()
    }
}

impl<S: Subscriber> Layer<S> for LogRateLimiter {
    fn event_enabled(&self, event: &Event<'_>, _context: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let admitted = self.admits(metadata);
        if admitted {
            if let Some((_, count)) = LEVELS.into_iter().zip(&LINES).find(|(level, _)| level == metadata.level()) {
                count.fetch_add(1, Ordering::Relaxed);
            }
        } else {
            DROPPED.fetch_add(1, Ordering::Relaxed);
            let mut name = EventName(metadata.name().to_owned());
            event.record(&mut name);
            let mut unreported = UNREPORTED.lock().unwrap_or_else(PoisonError::into_inner);
            let count = unreported.entry(name.0).or_default();
            *count = count.saturating_add(1);
        }
        admitted
    }
}

/// Extracts the `event` field, with the file and line as a fallback. Both come from the source, so the set of names is bounded.
struct EventName(String);

impl Visit for EventName {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "event" {
            value.clone_into(&mut self.0);
        }
    }

    fn record_debug(&mut self, _field: &Field, _value: &dyn Debug) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::layer::SubscriberExt;

    /// A layer that counts the lines written.
    struct Written(std::sync::Arc<AtomicU64>);

    impl<S: Subscriber> Layer<S> for Written {
        fn on_event(&self, _event: &Event<'_>, _context: Context<'_, S>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn flood_is_limited_and_reported_without_affecting_other_call_sites() {
        let written = std::sync::Arc::new(AtomicU64::new(0));
        let subscriber = tracing_subscriber::registry().with(Written(written.clone())).with(LogRateLimiter::default());
        tracing::subscriber::with_default(subscriber, || {
            for _ in 0..10_000 {
                tracing::warn!(event = "flooding", "a line that a peer can provoke");
            }
            let flood_lines = written.swap(0, Ordering::Relaxed);
            assert!((50..1_000).contains(&flood_lines), "{flood_lines}");
            tracing::warn!(event = "other", "a line from another call site");
            assert_eq!(written.swap(0, Ordering::Relaxed), 1);
            assert!(UNREPORTED.lock().unwrap().get("flooding").is_some_and(|lines| *lines == 10_000 - flood_lines));
            report_dropped();
            assert_eq!(written.load(Ordering::Relaxed), 1);
            assert!(!UNREPORTED.lock().unwrap().contains_key("flooding"));
        });
    }
}
