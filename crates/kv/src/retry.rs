//! Repeats commands as the store's [`RetryPolicy`] decides.

use crate::Error;
use pbft_client::ClientError;
use pbft_message::RequestRefusal;
use pbft_services::kv::{Command, RetryPolicy, Setback};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The first and the longest interval at which an unanswered query is repeated. Replicas may drop queries, but on a slow link a
/// repetition only sends a large page again.
pub(crate) const FIRST_REPEAT: Duration = Duration::from_secs(2);
pub(crate) const LONGEST_REPEAT: Duration = Duration::from_secs(16);
/// The time to wait for more answers while they disagree, or would extend the agreed page. Without it, a faulty replica that
/// answers first with one event would slow the feed to one event per round trip.
pub(crate) const STRAGGLER_WAIT: Duration = Duration::from_millis(20);

/// The repetitions of one call.
pub struct Retries {
    policy: RetryPolicy,
    began: Instant,
}

impl Retries {
    /// For a call that waits for a busy store for this time, and reports an outage.
    pub fn within(time: Duration) -> Self {
        Self { policy: RetryPolicy::within(time), began: Instant::now() }
    }

    /// For a call that waits through overload and outages.
    pub fn until_answered() -> Self {
        Self { policy: RetryPolicy::UNTIL_ANSWERED, began: Instant::now() }
    }

    /// Waits until the next attempt is due. Returns `false` if there is none.
    pub async fn wait_after(&mut self, setback: Setback) -> bool {
        let Some(pause) = self.policy.pause(setback, self.began.elapsed()) else { return false };
        // Even a sleep of no time waits for the timer's next tick.
        if !pause.is_zero() {
            sleep(pause).await;
        }
        true
    }

    pub(crate) async fn wait_after_error(&mut self, error: &Error, command: &Command) -> bool {
        let Some(setback) = setback(error, command) else { return false };
        self.wait_after(setback).await
    }
}

/// A write is repeated only after the store has refused it, so that it cannot take effect twice.
fn setback(error: &Error, command: &Command) -> Option<Setback> {
    match error {
        Error::Store(error) => Setback::of(error),
        Error::Client(error) if command.is_read() => match error {
            ClientError::ResultGone(_) => Some(Setback::ResultGone),
            ClientError::NotSent | ClientError::OutcomeUnknown { .. } | ClientError::NoQuorum { .. } => Some(Setback::Outage),
            // Processes that share a client key can cause these two.
            ClientError::Refused(RequestRefusal::TooOld | RequestRefusal::TimestampReused) => Some(Setback::Outage),
            _ => None,
        },
        _ => None,
    }
}
