//! The state that a replica keeps for each peer.

use crate::agreement::transfer::downloads::Downloads;
use crate::agreement::view_change::stranded::Strandings;
use pbft_message::{SequenceNumber, Status, View, Votes};
use std::time::Duration;

/// This replica's knowledge of one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Peer {
    /// The peer's latest status.
    pub status: Option<Status>,
    /// The time of the last answer to its status, for rate limiting.
    pub answered_at: Option<Duration>,
    /// The view whose primary it suspects, and the expiry time. A suspicion lapses unless it is repeated.
    pub suspects: Option<(View, Duration)>,
    /// The times that it waited alone in the next view.
    pub strandings: Strandings,
    /// Its highest heartbeat counter in this view.
    pub heartbeat: u64,
    /// The last committed batch sent to it, and the estimated time of arrival.
    pub served: (SequenceNumber, Duration),
    /// Retransmitted proposals may be in flight to it until this time.
    pub proposals_until: Duration,
    /// The new-view may be in flight to it, from this replica or the primary, until this time.
    pub new_view_until: Duration,
    /// Its highest votes, which are reported back to it after it restarts (R16).
    pub votes: Votes,
    /// Whether its wire version has notices (R24).
    pub takes_notices: bool,
    /// The bodies expected from it (R24).
    pub downloads: Downloads,
    /// The time until which the peer's pulls have used up its rate (R19).
    pub pulled_until: Duration,
}

impl Peer {
    pub fn suspects(&self, view: View, now: Duration) -> bool {
        self.suspects.is_some_and(|(suspected, until)| suspected == view && until > now)
    }
}
