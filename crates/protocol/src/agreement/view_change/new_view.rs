//! Which view-changes the next primary chooses for its new-view, and fetching the bodies that they cite (R12, R32).

use crate::agreement::replica::Replica;
use crate::agreement::rules::fast_path::ReportedVote;
use crate::agreement::rules::new_view::MissingBody;
use pbft_crypto::Digest;
use pbft_message::{ReplicaId, SequenceNumber, ViewChange};
use std::collections::BTreeSet;

impl Replica {
    /// As the next primary, sends NEW-VIEW once it has a quorum of view-changes and the bodies that they need.
    pub(crate) fn try_new_view(&mut self) {
        if !self.rules().owes_new_view() {
            return;
        }
        let Some(senders) = self.choose_view_changes() else { return };
        if let Err(MissingBody) = self.rules().send_new_view(&senders) {
            self.want_cited_bodies();
        }
    }

    /// Chooses up to a quorum of senders, including this replica, preferring those whose bodies are all held. A faulty replica can
    /// make candidates of all batches that any one other voted for, so those that back the most missing ones come last (R32).
    fn choose_view_changes(&self) -> Option<BTreeSet<ReplicaId>> {
        let own = self.view_changes_for_this_view().find(|change| change.replica == self.context.id())?;
        let mut others: Vec<&ViewChange> =
            self.view_changes_for_this_view().filter(|change| change.replica != own.replica).collect();
        let missing = self.missing_candidates();
        others.sort_by_cached_key(|change| {
            let lacks_body = change.certificates().any(|certificate| self.lacks_body(certificate.sequence, &certificate.digest));
            let backed = ReportedVote::all_in(change).filter(|vote| missing.contains(&(vote.sequence, vote.digest))).count();
            (lacks_body, backed, change.replica)
        });
        let chosen = [own].into_iter().chain(others).take(self.context.members().quorum());
        Some(chosen.map(|change| change.replica).collect())
    }

    fn view_changes_for_this_view(&self) -> impl Iterator<Item = &ViewChange> {
        let changes = self.view_changes.received().values().map(|change| &***change);
        changes.filter(|change| change.view == self.context.view())
    }

    /// The candidates of the view-changes for this view whose bodies are missing.
    fn missing_candidates(&self) -> BTreeSet<(SequenceNumber, Digest)> {
        let candidates = ReportedVote::candidates(self.view_changes_for_this_view(), self.context.members(), self.log.low());
        candidates.filter(|vote| !self.bodies.holds(&vote.digest)).map(|vote| (vote.sequence, vote.digest)).collect()
    }

    /// Whether a needed body is missing. A view-change may cite a batch at or below h, which needs no votes and may be gone.
    fn lacks_body(&self, sequence: SequenceNumber, digest: &Digest) -> bool {
        sequence > self.log.low() && !self.bodies.holds(digest)
    }

    /// Fetches the missing bodies of all view-changes, not only the chosen ones: another choice may do without one that is unavailable.
    fn want_cited_bodies(&mut self) {
        let cited = self.view_changes_for_this_view().flat_map(ViewChange::certificates);
        let missing = cited.filter(|entry| self.lacks_body(entry.sequence, &entry.digest));
        let candidates = self.missing_candidates();
        let missing: BTreeSet<_> = missing.map(|entry| (entry.sequence, entry.digest)).chain(candidates.clone()).collect();
        self.bodies.fetched_candidates.extend(candidates);
        self.bodies.fetched_candidates.retain(|sequence, _| self.log.contains(*sequence));
        for (sequence, digest) in missing {
            self.downloader().request_body(sequence, digest);
        }
    }
}
