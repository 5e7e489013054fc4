//! Finds the memory and the open files that the gateway may use.

use super::config::{BindError, GatewayConfig};
use crate::budgets::{Budgets, MIN_MEMORY_BYTES, MIN_OPEN_FILES, files_for_clients};
use crate::transport::Encoding;
use pbft_os::process::{max_memory, max_open_files};

pub fn check_open_files() -> Result<(), BindError> {
    match max_open_files() {
        Some(limit) if limit < MIN_OPEN_FILES => Err(BindError::TooFewFiles(limit)),
        _ => Ok(()),
    }
}

/// The budgets that fit both the configuration and the limits of this process.
pub fn budgets(config: &GatewayConfig, replicas: usize) -> Budgets {
    let available = max_memory().and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX);
    if available < MIN_MEMORY_BYTES {
        let (limit_mb, needed_mb) = (available >> 20, MIN_MEMORY_BYTES >> 20);
        tracing::warn!(
            event = "memory_too_low",
            limit_mb,
            needed_mb,
            "the gateway may run out of memory: raise its container's limit"
        );
    }
    let max_message_bytes = Encoding::Json.max_message_bytes(config.max_request_bytes);
    let client_files = files_for_clients(max_open_files(), replicas);
    let budgets = Budgets::new(config.max_memory_bytes.min(available), max_message_bytes, client_files);
    tracing::info!(
        event = "budgets",
        memory_bound_mb = budgets.memory_bytes >> 20,
        connections = budgets.connections,
        calls = budgets.calls,
        watchers = budgets.watchers,
        "the limits that follow from the memory and the open files"
    );
    budgets
}
