//! Records the latencies, answers and errors that clients observe.

use crate::testnet::cluster::REQUEST_TIMEOUT;
use hdrhistogram::Histogram;
use pbft_os::command::failure::Failure;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The histogram's precision, in significant digits.
const DIGITS: u8 = 3;

/// The readings of one client, shared by its workers.
pub struct Meter(Mutex<Readings>);

/// The observations of one measurement interval.
#[derive(Clone, Debug)]
pub struct Readings {
    /// The latency of each operation, in microseconds.
    pub latency: Histogram<u64>,
    /// The number of answered operations.
    pub operations: u64,
    /// The number of failed operations, by error name.
    pub errors: BTreeMap<&'static str, u64>,
    /// The number of scheduled operations that had no answer at the end.
    pub unanswered: u64,
}

impl Readings {
    pub fn new() -> Result<Self, Failure> {
        let latency = Histogram::new(DIGITS).map_err(Failure::io)?;
        Ok(Self { latency, operations: 0, errors: BTreeMap::new(), unanswered: 0 })
    }

    fn answered(&mut self, operations: u64, latency: Duration) {
        self.operations = self.operations.saturating_add(operations);
        self.record_latency(operations, latency);
    }

    fn failed(&mut self, operations: u64, error: &'static str) {
        let count = self.errors.entry(error).or_default();
        *count = count.saturating_add(operations);
    }

    /// Records operations that are still unanswered `age` after their scheduled time.
    pub fn add_unanswered(&mut self, operations: u64, age: Duration) {
        self.unanswered = self.unanswered.saturating_add(operations);
        self.record_latency(operations, age);
    }

    fn record_latency(&mut self, operations: u64, latency: Duration) {
        // The histogram resizes itself, so no latency is out of range.
        let _ = self.latency.record_n(micros(latency), operations);
    }

    /// Adds the latencies and unanswered operations recorded after the interval ended. They do not count towards throughput.
    pub fn add_late(&mut self, late: &Self) {
        let _ = self.latency.add(&late.latency);
        self.unanswered = self.unanswered.saturating_add(late.unanswered);
    }

    /// Adds all of `other`'s readings.
    pub fn add(&mut self, other: &Self) {
        let _ = self.latency.add(&other.latency);
        self.operations = self.operations.saturating_add(other.operations);
        self.unanswered = self.unanswered.saturating_add(other.unanswered);
        for (error, count) in &other.errors {
            self.failed(*count, error);
        }
    }

    /// The total number of failed operations.
    pub fn error_count(&self) -> u64 {
        self.errors.values().fold(0, |sum, count| sum.saturating_add(*count))
    }
}

impl Meter {
    pub fn new() -> Result<Self, Failure> {
        Readings::new().map(Mutex::new).map(Self)
    }

    /// Records the outcome of one submission. Timeouts enter the latency histogram, since they are the slowest operations of all.
    pub fn record(&self, operations: u64, latency: Duration, outcome: Result<(), &'static str>) {
        let mut readings = self.readings();
        let Err(error) = outcome else { return readings.answered(operations, latency) };
        readings.failed(operations, error);
        if latency >= REQUEST_TIMEOUT {
            readings.record_latency(operations, latency);
        }
    }

    /// See [`Readings::add_unanswered`].
    pub fn record_unanswered(&self, operations: u64, age: Duration) {
        self.readings().add_unanswered(operations, age);
    }

    /// Locks the current readings.
    pub fn readings(&self) -> MutexGuard<'_, Readings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the readings and resets them.
    pub fn take(&self) -> Result<Readings, Failure> {
        let fresh = Readings::new()?;
        Ok(std::mem::replace(&mut *self.readings(), fresh))
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_count_operations_not_requests() {
        let mut readings = Readings::new().unwrap();
        readings.answered(90, Duration::from_millis(1));
        readings.answered(9, Duration::from_millis(10));
        readings.answered(1, Duration::from_millis(100));
        let at = |quantile| readings.latency.value_at_quantile(quantile) / 1000;
        assert_eq!((readings.operations, at(0.5), at(0.9), at(0.99), at(0.999)), (100, 1, 1, 10, 100));
    }

    #[test]
    fn take_resets_the_readings() {
        let meter = Meter::new().unwrap();
        meter.record(3, Duration::from_secs(1), Ok(()));
        meter.record(2, Duration::from_secs(10), Err("OutcomeUnknown"));
        let mut sum = meter.take().unwrap();
        sum.add(&meter.take().unwrap());
        assert_eq!((sum.operations, sum.error_count(), sum.latency.len()), (3, 2, 5));
        assert_eq!(sum.latency.max() / 1_000_000, 10, "timeouts count towards latency");
    }
}
