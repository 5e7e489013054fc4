//! The view-change messages that a replica holds, and its suspicion of the primary.

use crate::agreement::reason::Reason;
use pbft_crypto::Digest;
use pbft_message::{Genesis, NewView, NewViewPlan, ReplicaId, SequenceNumber, Signed, Verified, View, ViewChange};
use std::collections::BTreeMap;

/// The view-change messages held, and the state of the current view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ViewChanges {
    /// Each sender's view-change for the highest view. This replica's is added once it is durable.
    pub received: BTreeMap<ReplicaId, Verified<Signed<ViewChange>>>,
    /// This replica's view-change for the view that it is trying to enter.
    pub own: Option<Verified<Signed<ViewChange>>>,
    /// The new-view of the current view.
    pub current: Option<Verified<Signed<NewView>>>,
    /// The new-view that this replica built as primary, until it is durable.
    pub built: Option<Verified<Signed<NewView>>>,
    /// The candidates that this replica has fetched since it last entered a view. A faulty replica could otherwise withdraw its
    /// votes in every other view, and make it start again (R32).
    pub(super) fetched_candidates: BTreeMap<SequenceNumber, Digest>,
    /// The view in which this replica may propose, because its intention to do so is durable (R15).
    pub opened: Option<View>,
    /// This replica's suspicion of the current primary.
    pub suspicion: Option<Suspicion>,
    /// The last re-proposed sequence number.
    pub reproposed_through: SequenceNumber,
    /// The total number of view changes that this replica has started.
    pub count: u64,
}

/// A suspicion of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suspicion {
    /// A timer expired. Withdrawn when the awaited event occurs.
    Late(Reason),
    /// There is evidence, or the primary left the view. Never withdrawn.
    Proven(Reason),
}

impl Suspicion {
    pub fn reason(self) -> Reason {
        match self {
            Self::Late(reason) | Self::Proven(reason) => reason,
        }
    }
}

impl ViewChanges {
    /// The digests above h of the votes that this replica's pending view-change reports, whose bodies it must serve (R32). The
    /// log may lack such a vote after a restart: replay applies this replica's own new-view, even if the replica abandoned that
    /// view before the new-view was durable.
    pub fn reported_digests(&self, low: SequenceNumber) -> impl Iterator<Item = Digest> {
        self.own.iter().flat_map(|change| change.votes()).filter(move |vote| vote.sequence > low).map(|vote| vote.digest)
    }

    /// The digests above h that the held view-changes and new-views refer to. Their bodies are still needed. Reported votes
    /// count only once they form a candidate, because a faulty replica can report any digest (R32).
    pub fn cited_digests(&self, low: SequenceNumber, genesis: &Genesis) -> impl Iterator<Item = Digest> {
        let new_views = self.built.iter().chain(&self.current).flat_map(|new_view| &new_view.pre_prepares);
        let built = new_views.map(|header| (header.sequence, header.digest));
        let changes = || self.received.values().map(|change| &***change);
        let prepared =
            changes().flat_map(ViewChange::certificates).chain(NewViewPlan::candidates(changes(), genesis.quorum(), low));
        let cited = prepared.map(|certificate| (certificate.sequence, certificate.digest)).chain(built);
        let cited = cited.chain(self.fetched_candidates.iter().map(|(sequence, digest)| (*sequence, *digest)));
        cited.filter(move |(sequence, _)| *sequence > low).map(|(_, digest)| digest)
    }
}
