//! The failures that the key-value commands share.

use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use serde::Serialize;

/// The `error` object in the JSON output of an operation that was executed but did not succeed.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct ErrorBody {
    pub(super) code: &'static str,
    pub(super) message: &'static str,
}

pub(super) const MISMATCH: ErrorBody = ErrorBody { code: "Mismatch", message: "the key is not as expected: nothing was changed" };
pub(super) const COMPARE_FAILED: ErrorBody =
    ErrorBody { code: "CompareFailed", message: "a comparison failed, so the `failure` operations were run" };

/// The failure when the replicas agree on a result of the wrong type for the operation.
pub(super) fn unexpected() -> Failure {
    Failure::new(
        ExitCode::Refused,
        "UnexpectedResult",
        "the cluster's result does not match the operation: compare `pbft version` with the replicas' version",
    )
}

pub(super) fn usage(message: impl ToString) -> Failure {
    Failure::new(ExitCode::Usage, "Usage", message)
}
