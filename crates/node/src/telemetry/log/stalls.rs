//! Logs when a thread of the replica stalls and when it resumes.

use crate::telemetry::inspector::Inspector;
use crate::telemetry::readiness::Unready;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs forever.
pub async fn log_stalls(inspector: Arc<Inspector>) {
    let mut logged = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let stall = if let Some(Unready::Stalled(stall)) = inspector.unready() { Some(stall) } else { None };
        match (std::mem::replace(&mut logged, stall.map(|stall| stall.worker)), stall) {
            (before, Some(stall)) if before != logged => {
                tracing::error!(event = "stalled", thread = stall.worker.name(), "{stall}")
            }
            (Some(worker), None) => tracing::info!(event = "resumed", thread = worker.name(), "the stall is over"),
            _ => {}
        }
    }
}
