//! Turns a service's failure to read its state into an error of the disk.

use pbft_protocol::execution::BatchExecutor;
use pbft_protocol::service::Service;
use pbft_storage::DiskError;
use std::io;

/// Fails if the service could not read its state, or found it malformed.
pub(crate) fn check_service<S: Service>(executor: &BatchExecutor<S>) -> Result<(), DiskError> {
    let unusable = |error| DiskError { operation: "use", file: "the state".to_owned(), source: io::Error::other(error) };
    executor.storage_failure().map_or(Ok(()), |error| Err(unusable(error)))
}
