//! The errors of calls. Those about idempotency keys have the statuses of the IETF's draft on that header.

use crate::errors::{gateway_error, to_status};
use pbft_client::{ClientError, ReceiptError};
use pbft_kv::Error;
use pbft_message::RequestRefusal;
use pbft_services::kv::{Denial, StoreError};
use tonic::{Code, Status};

pub fn call_status(error: &ClientError) -> Status {
    let code = match error {
        ClientError::Refused(RequestRefusal::ReadOnly) => Code::PermissionDenied,
        ClientError::Refused(RequestRefusal::TooLarge { .. }) => Code::InvalidArgument,
        ClientError::Refused(RequestRefusal::TimestampReused) => {
            let message = "the call had no effect, because another process uses the gateway's client; repeat it with a new key";
            return gateway_error(Code::FailedPrecondition, message);
        }
        ClientError::Refused(RequestRefusal::TooOld) => {
            let message = "the replicas no longer remember whether this call ran, and it will not run now; check its effect";
            return gateway_error(Code::DataLoss, message);
        }
        ClientError::ResultGone(_) => return result_gone(),
        ClientError::ReadCouldWrite => Code::FailedPrecondition,
        ClientError::NotSent | ClientError::NoQuorum { timestamp: None, .. } => Code::Unavailable,
        _ => Code::DeadlineExceeded,
    };
    gateway_error(code, error)
}

pub fn receipt_status(error: &ReceiptError) -> Status {
    match error {
        ReceiptError::Request(error) => call_status(error),
        _ => {
            gateway_error(Code::DeadlineExceeded, "too few replicas signed the receipt in time; repeat the call with the same key")
        }
    }
}

/// The status for a failed read of the feed or the state.
pub fn read_status(error: Error) -> Status {
    match error {
        Error::Store(StoreError::Denied(denial)) => denial_status(denial),
        error => to_status(error),
    }
}

pub fn denial_status(denial: Denial) -> Status {
    let code = match denial {
        Denial::NoLogin | Denial::StaleLogin => Code::Unauthenticated,
        Denial::NotLoaded => Code::Unavailable,
        Denial::NotMigrated => Code::Unimplemented,
        _ => Code::PermissionDenied,
    };
    gateway_error(code, denial)
}

pub fn key_missing() -> Status {
    let message = "a call that may write needs the header Idempotency-Key, so that a retry cannot run it twice: give each call a unique \
                   one, such as a UUID, or set read to true";
    gateway_error(Code::InvalidArgument, message)
}

pub fn key_in_use() -> Status {
    gateway_error(
        Code::Aborted,
        "an earlier attempt with this Idempotency-Key has no answer yet; repeat the call with the same key",
    )
}

pub fn key_reused(has_certificate: bool) -> Status {
    let alternative = if has_certificate { ", or with another certificate that has the same names" } else { "" };
    gateway_error(Code::AlreadyExists, format!("this Idempotency-Key was used for another call{alternative}"))
}

pub fn no_answer() -> Status {
    gateway_error(
        Code::DeadlineExceeded,
        "no answer in time, so the outcome is unknown; repeat the call with the same Idempotency-Key",
    )
}

pub fn result_gone() -> Status {
    gateway_error(Code::DataLoss, "the call ran once, but its result is no longer kept")
}

pub fn internal(error: impl std::fmt::Display) -> Status {
    gateway_error(Code::Internal, error)
}
