//! [`Competition`], which tracks the calls of a gateway's callers, and decides when their competition is reported (R19).

use super::line::Place;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The least time between two reports. Each holds for half a second.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The recent calls of a gateway's callers.
#[derive(Default)]
pub(super) struct Competition(Mutex<State>);

#[derive(Default)]
struct State {
    last_caller: Option<Place>,
    last_report: Option<Instant>,
}

impl Competition {
    /// Whether another caller has come after `caller`, and no report is recent. If so, the caller must report.
    pub fn take_report(&self, now: Instant, caller: &Place) -> bool {
        let mut state = self.state();
        let has_rival = state.last_caller.as_ref().is_some_and(|last| last != caller);
        let is_due = has_rival && state.last_report.is_none_or(|last| now.duration_since(last) >= REPORT_INTERVAL);
        if is_due {
            state.last_report = Some(now);
        }
        is_due
    }

    pub fn record_call(&self, caller: &Place) {
        self.state().last_caller = Some(caller.clone());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_only_a_later_call_of_another_caller_is_reported_and_not_too_often() {
        let competition = Competition::default();
        let [slow, other] = [Place::default(), Place::default()];
        let start = Instant::now();
        let is_reported = |millis| competition.take_report(start.checked_add(Duration::from_millis(millis)).unwrap(), &slow);
        competition.record_call(&other);
        competition.record_call(&slow);
        assert!(!is_reported(0));
        competition.record_call(&other);
        assert_eq!([0, 99, 100].map(is_reported), [true, false, true]);
    }
}
