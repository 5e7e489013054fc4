//! The state that a replica keeps for each peer.

use crate::agreement::members::Members;
use crate::agreement::ordering::unverified::UnverifiedVote;
use crate::agreement::transfer::downloads::Downloads;
use pbft_message::{ReplicaId, SequenceNumber, StatementKind, Status, VerifiedMessage, Votes};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// This replica's knowledge of one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Peer {
    /// The peer's latest status.
    pub status: Option<Status>,
    /// The time at which that status arrived.
    pub status_at: Duration,
    /// The time of the last answer to its status, for rate limiting.
    pub answered_at: Option<Duration>,
    /// The last committed batch sent to it, and the estimated time of arrival.
    pub served: (SequenceNumber, Duration),
    /// Retransmitted proposals may be in flight to it until this time.
    pub proposals_until: Duration,
    /// The new-view may be in flight to it, from this replica or the primary, until this time.
    pub new_view_until: Duration,
    /// Its highest votes, which are reported back to it after it restarts (R16).
    pub votes: Votes,
    /// Its highest prepare and commit that arrived unverified. They are verified and added to `votes` when it asks for those.
    pub unverified: BTreeMap<StatementKind, UnverifiedVote>,
    /// Whether it has sent an invalid vote. Its votes are then verified alone, because one bad signature fails a whole group (R33).
    pub has_forged: bool,
    /// The round-trip time to it, or zero if the driver has not reported one.
    pub round_trip: Duration,
    /// The bodies expected from it (R24).
    pub downloads: Downloads,
    /// The time until which the peer's pulls have used up its rate (R19).
    pub pulled_until: Duration,
}

/// All other replicas of the epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peers(BTreeMap<ReplicaId, Peer>);

impl Peers {
    pub fn new(ids: impl Iterator<Item = ReplicaId>) -> Self {
        Self(ids.map(|id| (id, Peer::default())).collect())
    }

    /// Whether a weak quorum reports a stable checkpoint above `low`.
    pub fn are_ahead(&self, low: SequenceNumber, members: &Members) -> bool {
        let ahead = |peer: &&Peer| peer.status.as_ref().is_some_and(|status| status.low_watermark > low);
        self.values().filter(ahead).count() >= members.weak_quorum()
    }

    /// The highest sequence number that a weak quorum, and so at least one correct replica, reports as executed.
    pub fn executed(&self, members: &Members) -> SequenceNumber {
        let statuses = self.values().filter_map(|peer| peer.status.as_ref());
        let mut executed: Vec<SequenceNumber> = statuses.map(|status| status.executed).collect();
        executed.sort_unstable_by(|first, second| second.cmp(first));
        executed.get(members.weak_quorum().saturating_sub(1)).copied().unwrap_or_default()
    }

    /// The round-trip time to the nearest peers that form a quorum with this replica.
    pub fn quorum_round_trip(&self, members: &Members) -> Duration {
        let mut times: Vec<Duration> = self.values().map(|peer| peer.round_trip).collect();
        times.sort_unstable();
        times.get(members.quorum().saturating_sub(2)).copied().unwrap_or_default()
    }

    /// Records the sender's highest votes, even if the message is then rejected (R16).
    pub fn record_votes(&mut self, from: ReplicaId, message: &VerifiedMessage) {
        let Some(votes) = self.get_mut(&from).map(|peer| &mut peer.votes) else { return };
        match message {
            VerifiedMessage::PrePrepare { header, .. } => votes.note_pre_prepare(header),
            VerifiedMessage::Prepare { prepare, .. } => votes.note_prepare(prepare),
            VerifiedMessage::Commit(commit) => votes.note_commit(commit),
            VerifiedMessage::Checkpoint(checkpoint) => votes.note_checkpoint(checkpoint),
            _ => {}
        }
    }
}

impl Deref for Peers {
    type Target = BTreeMap<ReplicaId, Peer>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Peers {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
