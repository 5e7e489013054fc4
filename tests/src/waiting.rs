//! Waits for a condition.

use std::time::Duration;

/// The default limit for every wait. Only a hung test should reach it.
pub const MAX_WAIT: Duration = Duration::from_secs(90);

/// Calls `poll` until it returns a value. Panics after [`MAX_WAIT`], with `condition` in the message.
pub async fn eventually<T>(condition: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
    eventually_within(MAX_WAIT, condition, poll).await
}

/// Like [`eventually`], with a custom timeout.
pub async fn eventually_within<T>(timeout: Duration, condition: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
    pbft_localnet::wait_until(timeout, poll).await.unwrap_or_else(|| panic!("timed out waiting for: {condition}"))
}
