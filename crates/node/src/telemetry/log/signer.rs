//! Logs when the signer becomes slow and when it recovers.

use crate::telemetry::inspector::Inspector;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs forever.
pub async fn log_signer_speed(inspector: Arc<Inspector>) {
    let mut was_slow = false;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // A signer that has nothing to sign has not recovered.
        if inspector.signer_speed().is_none() {
            continue;
        }
        let slow = inspector.slow_signer();
        match slow {
            Some(slow) if !was_slow => tracing::warn!(event = "signer_slow", "{slow}"),
            None if was_slow => tracing::info!(event = "signer_recovered", "the signer is quick again"),
            _ => {}
        }
        was_slow = slow.is_some();
    }
}
