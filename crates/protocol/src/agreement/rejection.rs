//! The reasons why a replica drops a verified message.

/// The reason why a verified message had no effect. The driver counts it and drops the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Rejection {
    /// The message is not for the current view (R4, R5, R10).
    #[error("for another view")]
    WrongView,
    /// The sequence number is not in (h, H] (R4).
    #[error("outside the watermarks")]
    OutsideWatermarks,
    /// Another pre-prepare was accepted for this view and sequence number (R4). Evidence is kept.
    #[error("contradicts the accepted pre-prepare")]
    ConflictingPrePrepare,
    /// The message contradicts an earlier vote of the same sender (R17). Evidence is kept.
    #[error("contradicts an earlier vote of the same sender")]
    ConflictingVote,
    /// The batch is invalid (R4). Evidence is kept.
    #[error("invalid batch")]
    InvalidBatch,
    /// The new-view's proposals do not follow from its view-changes (R13). Evidence is kept.
    #[error("a new-view whose proposals do not follow from its view-changes")]
    FalseNewView,
    /// The message is already known.
    #[error("already known")]
    Duplicate,
    /// The message is superseded by a later one of its sender, or concerns something already decided.
    #[error("stale")]
    Stale,
    /// This replica did not ask for the message.
    #[error("not asked for")]
    Unsolicited,
    /// Only the view's primary may send this message.
    #[error("not from the primary")]
    NotPrimary,
    /// The memory limit for batch bodies is reached (R19).
    #[error("no memory left for the batch body")]
    LogFull,
    /// The relayed request was refused: the pool is full, or the request can never be executed (R19).
    #[error("request refused")]
    RequestNotTaken,
    /// This replica is waiting for recovery responses (R16). The sender will retransmit.
    #[error("waiting for recovery responses after a restart")]
    Recovering,
    /// This replica's state differs from the certified one, so it must not build on it (R9).
    #[error("this replica's state differs from the certified one")]
    Diverged,
    /// The message belongs to state transfer, which the executor handles.
    #[error("not for agreement")]
    NotForAgreement,
}

impl Rejection {
    /// The rejection's name, used as a metric label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::WrongView => "wrong_view",
            Self::OutsideWatermarks => "outside_watermarks",
            Self::ConflictingPrePrepare => "conflicting_pre_prepare",
            Self::ConflictingVote => "conflicting_vote",
            Self::InvalidBatch => "invalid_batch",
            Self::FalseNewView => "false_new_view",
            Self::Duplicate => "duplicate",
            Self::Stale => "stale",
            Self::Unsolicited => "unsolicited",
            Self::NotPrimary => "not_primary",
            Self::LogFull => "log_full",
            Self::RequestNotTaken => "request_not_taken",
            Self::Recovering => "recovering",
            Self::Diverged => "diverged",
            Self::NotForAgreement => "not_for_agreement",
        }
    }

    /// Whether the message never reached the log, and so must be cached to be compared with its signer's later messages.
    pub(crate) const fn bypasses_log(self) -> bool {
        matches!(self, Self::WrongView | Self::OutsideWatermarks | Self::Stale | Self::LogFull | Self::Recovering | Self::Diverged)
    }

    /// Whether this also happens in a healthy cluster, through retransmission, reordering or overload.
    pub const fn is_ordinary(self) -> bool {
        matches!(
            self,
            Self::WrongView
                | Self::OutsideWatermarks
                | Self::Duplicate
                | Self::Stale
                | Self::Unsolicited
                | Self::LogFull
                | Self::RequestNotTaken
                | Self::Recovering
                | Self::Diverged
        )
    }
}
