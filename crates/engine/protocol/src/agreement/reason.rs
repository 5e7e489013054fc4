//! The reasons for suspecting a primary or leaving a view.

/// The reason why a replica suspects its primary or leaves a view (R10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Reason {
    /// A watched request was not ordered in time.
    #[error("a request is not ordered in time")]
    LateRequest,
    /// Many short delays have added up, or a proposal has not committed (R18).
    #[error("the primary is slow or unfair")]
    SlowPrimary,
    /// Neither a heartbeat nor a proposal arrived in time.
    #[error("the primary sends no heartbeat")]
    NoHeartbeat,
    /// The batches that the new-view re-proposed were not committed in time.
    #[error("the new view does not commit its re-proposals in time")]
    LateReproposal,
    /// A quorum asked for the view, but its new-view did not arrive in time.
    #[error("the new primary sends no new-view")]
    NoNewView,
    /// The new-view's proposals do not follow from its view-changes (R12).
    #[error("the new primary sent an invalid new-view")]
    FalseNewView,
    /// There is evidence against the primary (R17).
    #[error("there is evidence that the primary is faulty")]
    Evidence,
    /// The primary itself sent a view-change.
    #[error("the primary itself leaves the view")]
    PrimaryLeft,
    /// A weak quorum suspects the primary, although this replica does not.
    #[error("a weak quorum suspects the primary")]
    OthersSuspect,
    /// A weak quorum has moved to a higher view.
    #[error("a weak quorum is in a higher view")]
    OthersLeft,
    /// This replica restarted as primary, and may have sent proposals that its journal lacks (R15).
    #[error("restarted as primary")]
    Restarted,
    /// This replica is the primary and is shutting down, or declines to lead.
    #[error("the primary hands over before it stops, or declines to lead")]
    HandedOver,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Self; 12] = [
        Self::LateRequest,
        Self::SlowPrimary,
        Self::NoHeartbeat,
        Self::LateReproposal,
        Self::NoNewView,
        Self::FalseNewView,
        Self::Evidence,
        Self::PrimaryLeft,
        Self::OthersSuspect,
        Self::OthersLeft,
        Self::Restarted,
        Self::HandedOver,
    ];

    /// The reason's name, used as a metric label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::LateRequest => "late_request",
            Self::SlowPrimary => "slow_primary",
            Self::NoHeartbeat => "no_heartbeat",
            Self::LateReproposal => "late_reproposal",
            Self::NoNewView => "no_new_view",
            Self::FalseNewView => "false_new_view",
            Self::Evidence => "evidence",
            Self::PrimaryLeft => "primary_left",
            Self::OthersSuspect => "others_suspect",
            Self::OthersLeft => "others_left",
            Self::Restarted => "restarted",
            Self::HandedOver => "handed_over",
        }
    }
}
