//! The reasons for leaving a view.

/// The reason why a replica wishes for the next view, or leaves its own (R10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Reason {
    /// The primary has had its turn, by this replica's clock or by the others'.
    #[error("the primary's term is over")]
    TermOver,
    /// The primary asks not to lead.
    #[error("the primary declines to lead")]
    Declined,
    /// A client's small request was not ordered in time (R18).
    #[error("a request is not ordered in time")]
    LateRequest,
    /// In an epoch without rotation, the primary has let work wait for too long (R18).
    #[error("the primary is slow or unfair")]
    SlowPrimary,
    /// The primary has been silent for too long.
    #[error("the primary sends no heartbeat")]
    NoHeartbeat,
    /// The view's new-view did not arrive in time.
    #[error("the new primary sends no new-view")]
    NoNewView,
    /// There is evidence against the primary (R17).
    #[error("there is evidence that the primary is faulty")]
    Evidence,
    /// The primary has resigned.
    #[error("the primary itself leaves the view")]
    PrimaryLeft,
    /// A weak quorum suspects the primary, although this replica does not.
    #[error("a weak quorum suspects the primary")]
    OthersSuspect,
    /// This replica restarted as primary, and may have sent proposals that its journal lacks (R15).
    #[error("restarted as primary")]
    Restarted,
    /// This replica is the primary and is shutting down.
    #[error("the primary hands over before it stops")]
    HandedOver,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Self; 11] = [
        Self::TermOver,
        Self::Declined,
        Self::LateRequest,
        Self::SlowPrimary,
        Self::NoHeartbeat,
        Self::NoNewView,
        Self::Evidence,
        Self::PrimaryLeft,
        Self::OthersSuspect,
        Self::Restarted,
        Self::HandedOver,
    ];

    /// The reason's name, used as a metric label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::TermOver => "term_over",
            Self::Declined => "declined",
            Self::LateRequest => "late_request",
            Self::SlowPrimary => "slow_primary",
            Self::NoHeartbeat => "no_heartbeat",
            Self::NoNewView => "no_new_view",
            Self::Evidence => "evidence",
            Self::PrimaryLeft => "primary_left",
            Self::OthersSuspect => "others_suspect",
            Self::Restarted => "restarted",
            Self::HandedOver => "handed_over",
        }
    }

    /// Whether this is the ordinary course of a healthy cluster, which nobody needs to be told about.
    pub const fn is_rotation(self) -> bool {
        matches!(self, Self::TermOver | Self::Declined)
    }

    /// Whether a liar cannot end a correct primary's view for this reason.
    pub(crate) const fn is_caused_by_primary(self) -> bool {
        matches!(self, Self::Declined | Self::NoHeartbeat | Self::Evidence | Self::PrimaryLeft | Self::Restarted | Self::HandedOver)
    }
}
