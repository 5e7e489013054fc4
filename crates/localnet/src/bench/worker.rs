//! A load-generating task that submits one request at a time and records its latency.

use super::meter::Meter;
use super::schedule::Schedule;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The pause after an error, which keeps immediate rejections from becoming a busy loop.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// One of a client's concurrent tasks. It submits operations, waits for the result and repeats.
pub struct Worker {
    /// The start times in an open loop. `None` means a closed loop: submit as soon as the previous result arrives.
    pub schedule: Option<Schedule>,
    /// The number of operations per submission.
    pub operations: u64,
    /// Records the outcomes.
    pub meter: Arc<Meter>,
}

impl Worker {
    /// Runs until `stop` is cancelled or the schedule ends.
    ///
    /// Latency counts from an operation's scheduled time, not from when a worker became free. This avoids coordinated omission,
    /// in which a stalled cluster hides the operations that should have started during the stall. For the same reason, a scheduled
    /// operation that is unanswered at the end is recorded with its age.
    pub async fn run<F>(self, stop: CancellationToken, submit: impl Fn() -> F)
    where
        F: Future<Output = Result<(), &'static str>>,
    {
        let mut pending_since = None;
        let work = async {
            while let Some(instant) = self.next().await {
                pending_since = Some(instant);
                let outcome = submit().await;
                self.meter.record(self.operations, instant.elapsed(), outcome);
                pending_since = None;
                if outcome.is_err() {
                    tokio::time::sleep(ERROR_PAUSE).await;
                }
            }
        };
        stop.run_until_cancelled(work).await;
        if let Some(pending_since) = pending_since.filter(|_| self.schedule.is_some()) {
            self.meter.record_unanswered(self.operations, pending_since.elapsed());
        }
    }

    async fn next(&self) -> Option<Instant> {
        match &self.schedule {
            Some(schedule) => schedule.next().await,
            None => Some(Instant::now()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects, reason = "tests")]
mod tests {
    use super::*;
    use std::future::{pending, ready};
    use tokio::sync::mpsc;

    /// A schedule of 100 operations that were due during the last second, 10 ms apart, oldest first.
    fn overdue() -> Schedule {
        let (sender, instants) = mpsc::unbounded_channel();
        let now = Instant::now();
        for late in (1..=100).rev() {
            sender.send(now - Duration::from_millis(10 * late)).unwrap();
        }
        Schedule::from_channel(instants)
    }

    async fn stop_during_first_operation(worker: Worker) {
        let stop = CancellationToken::new();
        let cancel = stop.clone();
        let operation = || {
            cancel.cancel();
            pending()
        };
        worker.run(stop, operation).await;
    }

    #[tokio::test]
    async fn latency_counts_from_the_scheduled_time() {
        let meter = Arc::new(Meter::new().unwrap());
        let worker = Worker { schedule: Some(overdue()), operations: 1, meter: meter.clone() };
        worker.run(CancellationToken::new(), || ready(Ok(()))).await;
        let readings = meter.take().unwrap();
        let at = |quantile| readings.latency.value_at_quantile(quantile) / 1000;
        assert_eq!(readings.operations, 100);
        assert!(at(0.5) >= 499 && at(0.99) >= 989 && readings.latency.min() >= 9_990, "{readings:?}");
    }

    #[tokio::test]
    async fn unanswered_operations_are_recorded_with_their_age() {
        let (meter, schedule) = (Arc::new(Meter::new().unwrap()), overdue());
        let worker = Worker { schedule: Some(schedule.clone()), operations: 1, meter: meter.clone() };
        stop_during_first_operation(worker).await;
        let readings = meter.take().unwrap();
        assert_eq!((readings.operations, readings.unanswered, readings.latency.len()), (0, 1, 1));
        assert!(readings.latency.min() >= 999_000, "{readings:?}");
        assert_eq!(schedule.drain().await.len(), 99, "the other operations were never started");
    }

    #[tokio::test]
    async fn a_closed_loop_ignores_operations_in_flight_at_the_end() {
        let meter = Arc::new(Meter::new().unwrap());
        let worker = Worker { schedule: None, operations: 5, meter: meter.clone() };
        stop_during_first_operation(worker).await;
        assert_eq!(meter.take().unwrap().unanswered, 0);
    }
}
