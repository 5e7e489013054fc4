//! Tells the replicas when a gateway's callers compete for the store's time (R19).
//!
//! The replicas see a gateway as one client, and let it use all their time if no other client wants any. The batches of one caller's
//! small writes would then repay the debt of another's large commands, which would run back to back.

use super::{Place, Store};
use pbft_services::kv::{COMPETITION_STORE_VERSION, Command};
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A command that takes less than this, besides its round trips, keeps nobody waiting for long.
const SLOW_COMMAND: Duration = Duration::from_millis(50);
/// The round trips of an ordered command.
const ROUND_TRIPS: u32 = 2;
/// The least time between two reports. Each holds for half a second.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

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
    fn take_report(&self, now: Instant, caller: &Place) -> bool {
        let mut state = self.state();
        let has_rival = state.last_caller.as_ref().is_some_and(|last| last != caller);
        let is_due = has_rival && state.last_report.is_none_or(|last| now.duration_since(last) >= REPORT_INTERVAL);
        if is_due {
            state.last_report = Some(now);
        }
        is_due
    }

    fn record_call(&self, caller: &Place) {
        self.state().last_caller = Some(caller.clone());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store {
    /// Records a call of one of a gateway's callers. If another's command is slow meanwhile, the two compete as clients do.
    #[doc(hidden)]
    pub fn record_call(&self, caller: &Place) {
        self.competition.record_call(caller);
    }

    /// Runs beside a command of `caller`, and reports the competition if that command is slow.
    pub(super) async fn report_competition(&self, caller: &Place) -> Infallible {
        sleep(SLOW_COMMAND).await;
        sleep(self.client.distance().saturating_mul(ROUND_TRIPS)).await;
        loop {
            let is_known = self.client.chain().head().service_version() >= COMPETITION_STORE_VERSION;
            if is_known && self.competition.take_report(Instant::now(), caller) {
                // The report has a request of its own, so that it does not wait for the slow command's. The next makes up for a failure.
                let _ = self.send(Command::Compete.encode(), true).await;
            }
            sleep(REPORT_INTERVAL).await;
        }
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
