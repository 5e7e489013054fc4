//! [`Rests`], which leave time for a gateway's other callers between the costly commands of one (R19).
//!
//! The replicas see a gateway as one client, and let it use all their time if no other client wants any. Only the gateway knows
//! that its callers compete.

use super::Place;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Callers compete for this long after one's call has followed another's.
const COMPETITION: Duration = Duration::from_millis(500);
/// Time alone repays the costliest command within a second, so a client among others waits no longer.
const MAX_REST: Duration = Duration::from_secs(1);

/// While callers compete, a command that was refused as busy waits for as long as the last such command has run.
#[derive(Default)]
pub(super) struct Rests(Mutex<State>);

#[derive(Default)]
struct State {
    last_caller: Option<Place>,
    competition_end: Option<Instant>,
    rest_end: Option<Instant>,
}

impl Rests {
    pub fn record_call(&self, now: Instant, caller: &Place) {
        let mut state = self.state();
        if state.last_caller.as_ref() == Some(caller) {
            return;
        }
        if state.last_caller.replace(caller.clone()).is_some() {
            state.competition_end = now.checked_add(COMPETITION);
        }
    }

    /// Records that a costly command has just ended, after running for `time`.
    pub fn record_run(&self, now: Instant, time: Duration) {
        self.state().rest_end = now.checked_add(time.min(MAX_REST));
    }

    /// Waits until the rest or the competition is over. Further calls may prolong the competition meanwhile.
    pub async fn wait(&self) {
        while let Some(end) = self.end().filter(|end| *end > Instant::now()) {
            sleep_until(end).await;
        }
    }

    fn end(&self) -> Option<Instant> {
        let state = self.state();
        Some(state.rest_end?.min(state.competition_end?))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rest in milliseconds, after calls of these callers and a run of this time.
    fn rest_after(callers: &[usize], run_millis: u64) -> Option<u128> {
        let rests = Rests::default();
        let now = Instant::now();
        let places = [Place::default(), Place::default()];
        for caller in callers {
            rests.record_call(now, &places[*caller]);
        }
        rests.record_run(now, Duration::from_millis(run_millis));
        Some(rests.end()?.duration_since(now).as_millis())
    }

    #[test]
    fn r19_a_costly_command_is_followed_by_an_equal_rest_only_while_callers_compete() {
        assert_eq!(rest_after(&[0, 0, 0], 80), None);
        assert_eq!(rest_after(&[0, 1, 1], 80), Some(80));
        assert_eq!(rest_after(&[0, 1, 1], 900), Some(500), "the competition ends first");
    }
}
