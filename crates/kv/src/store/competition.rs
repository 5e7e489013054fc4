//! [`Competition`], which tracks the calls of a gateway's callers, and decides when their competition is reported (R19).

use super::line::Place;
use futures_util::future::select_all;
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The least time between two reports. Each holds for a second.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// The most unanswered reports beside one command. An answer waits for two round trips and for the slow command itself, so a single
/// report could lapse before its answer arrives.
const MAX_UNANSWERED_REPORTS: usize = 8;
/// Another caller's call counts for a command that begins up to this time after it. The other caller may still be waiting.
const RECENT: Duration = Duration::from_millis(500);

/// The recent calls of a gateway's callers.
#[derive(Default)]
pub(super) struct Competition(Mutex<State>);

#[derive(Default)]
struct State {
    last_call: Option<(Place, Instant)>,
    /// The time of the latest call by another caller than the last one.
    previous_call: Option<Instant>,
    last_report: Option<Instant>,
}

impl Competition {
    /// Calls `send` at intervals while a command of `caller` that started at `began` has a rival.
    pub async fn keep_reporting<F: Future<Output = ()>>(&self, caller: &Place, began: Instant, send: impl Fn() -> F) -> Infallible {
        let reporter = || async {
            loop {
                if self.take_report(Instant::now(), caller, began) {
                    send().await;
                }
                sleep(REPORT_INTERVAL).await;
            }
        };
        let reporters = std::iter::repeat_with(|| Box::pin(reporter())).take(MAX_UNANSWERED_REPORTS);
        select_all(reporters).await.0
    }

    /// Whether a command of `caller` that started at `began` has a rival, and no report is recent. If so, the caller must report.
    fn take_report(&self, now: Instant, caller: &Place, began: Instant) -> bool {
        let mut state = self.state();
        let rival_call = match &state.last_call {
            Some((last, time)) if last != caller => Some(*time),
            _ => state.previous_call,
        };
        let has_rival = rival_call.is_some_and(|time| began.duration_since(time) < RECENT);
        let is_due = has_rival && state.last_report.is_none_or(|last| now.duration_since(last) >= REPORT_INTERVAL);
        if is_due {
            state.last_report = Some(now);
        }
        is_due
    }

    pub fn record_call(&self, now: Instant, caller: &Place) {
        let mut state = self.state();
        if let Some((last, time)) = state.last_call.replace((caller.clone(), now))
            && last != *caller
        {
            state.previous_call = Some(time);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;
    use tokio::sync::Semaphore;
    use tokio::time::timeout;

    #[test]
    fn r19_only_a_recent_call_of_another_caller_is_reported_and_not_too_often() {
        let competition = Competition::default();
        let [slow, other] = [Place::default(), Place::default()];
        let start = Instant::now();
        let at = |millis| start.checked_add(Duration::from_millis(millis)).unwrap();
        let is_reported = |millis| competition.take_report(at(millis), &slow, at(500));
        competition.record_call(at(0), &other);
        competition.record_call(at(500), &slow);
        assert!(!is_reported(600));
        competition.record_call(at(600), &other);
        assert_eq!([700, 799, 800].map(is_reported), [true, false, true]);
    }

    #[tokio::test]
    async fn r19_a_report_does_not_wait_for_the_answers_to_earlier_ones() {
        let competition = Competition::default();
        let [slow, other] = [Place::default(), Place::default()];
        let began = Instant::now();
        competition.record_call(began, &other);
        let sent = Semaphore::new(0);
        let send_without_answer = || {
            sent.add_permits(1);
            pending()
        };
        tokio::select! {
            never = competition.keep_reporting(&slow, began, send_without_answer) => match never {},
            reports = timeout(Duration::from_secs(60), sent.acquire_many(8)) => assert_eq!(reports.unwrap().unwrap().num_permits(), 8),
        }
    }

    #[test]
    fn r19_further_calls_of_the_slow_caller_do_not_hide_its_rival() {
        let competition = Competition::default();
        let [slow, other] = [Place::default(), Place::default()];
        let now = Instant::now();
        for caller in [&other, &slow, &slow] {
            competition.record_call(now, caller);
        }
        assert!(competition.take_report(now, &slow, now));
    }
}
