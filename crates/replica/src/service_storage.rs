//! Tells a service's failure to read its state, which is an error of the disk, from a failure of the service itself.

use pbft_chunkmap::Error as StorageError;
use pbft_protocol::execution::BatchExecutor;
use pbft_protocol::service::Service;
use pbft_storage::DiskError;
use std::io;

/// The reason why a service's output must be discarded.
pub(crate) enum ServiceFailure {
    /// The service could not read its state, or found it malformed.
    Disk(DiskError),
    /// The service itself has failed (R40).
    Service(String),
}

/// Fails if the service has failed.
pub(crate) fn check_service<S: Service>(executor: &BatchExecutor<S>) -> Result<(), ServiceFailure> {
    let unusable = |error| DiskError { operation: "use", file: "the state".to_owned(), source: io::Error::other(error) };
    match executor.storage_failure() {
        None => Ok(()),
        Some(StorageError::Service(cause)) => Err(ServiceFailure::Service(cause)),
        Some(error) => Err(ServiceFailure::Disk(unusable(error))),
    }
}
