//! The reasons for which a replica refuses a request.

use serde::{Deserialize, Serialize};

/// The reason why a request was refused, before or after ordering.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error)]
pub enum RequestRefusal {
    /// The client's signature does not verify.
    #[error("BadSignature: the client's signature on this request does not verify")]
    BadSignature,
    /// The client is not authorised.
    #[error("UnknownClient: the client's key is not among the authorised clients of this cluster")]
    UnknownClient,
    /// The timestamp is below the window of the client's remembered requests.
    #[error("TooOld: the timestamp is below the window of remembered requests, as happens when the client's clock is set back")]
    TooOld,
    /// The timestamp was used for another request.
    #[error("TimestampReused: another request of this client has this timestamp")]
    TimestampReused,
    /// A limit is exceeded.
    #[error("TooLarge: {limit} is limited to {maximum}")]
    TooLarge {
        /// The name of the limit.
        limit: String,
        /// The limit's value.
        maximum: u64,
    },
    /// The replica is overloaded, or the client exceeded its rate limit.
    #[error("Busy: try again in {retry_after_ms} ms")]
    Busy {
        /// The delay before a retry, in milliseconds.
        retry_after_ms: u64,
    },
    /// The bytes are not a request.
    #[error("Malformed: the message is not a well-formed request")]
    Malformed,
    /// A read-only client sent a write.
    #[error("ReadOnly: this client may only read; an operator can add one that may write (pbft client add)")]
    ReadOnly,
}

impl RequestRefusal {
    /// The refusal's stable name, for metrics and programs.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::BadSignature => "BadSignature",
            Self::UnknownClient => "UnknownClient",
            Self::TooOld => "TooOld",
            Self::TimestampReused => "TimestampReused",
            Self::TooLarge { .. } => "TooLarge",
            Self::Busy { .. } => "Busy",
            Self::Malformed => "Malformed",
            Self::ReadOnly => "ReadOnly",
        }
    }
}
