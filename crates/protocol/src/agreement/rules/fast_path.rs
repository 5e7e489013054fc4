//! The fast path, which is not in the paper: the PREPAREs of *all* replicas commit a batch without the third phase (R31, R32).
//!
//! Such a batch may have no prepared certificate anywhere. A view-change therefore also reports its sender's last vote. All correct
//! replicas voted for the batch, and they are a majority of every quorum, so [`NewViewPlan`] finds it as the *candidate*.

use super::Rules;
use crate::agreement::members::Members;
use crate::agreement::record::Record;
use pbft_crypto::Digest;
use pbft_invariant::invariant;
use pbft_message::{CommitCertificate, NewView, NewViewPlan, PreparedCertificate, SequenceNumber, Verified, View, ViewChange};
use std::collections::BTreeSet;

impl Rules<'_> {
    /// Commits the accepted batch at `sequence` if all replicas have sent PREPARE for it. Returns whether it is new.
    ///
    /// Gives *commits survive*, together with `votes_to_report` and `drop_omitted_votes`.
    pub fn commit_fast(&mut self, sequence: SequenceNumber) -> bool {
        let Some(slot) = self.log.slot(sequence) else { return false };
        let Some(header) = slot.accepted() else { return false };
        let matching = || slot.prepares_for(header.view, header.digest);
        if !self.members.has_fast_path() || matching().count() < self.members.replica_count() {
            return false;
        }
        invariant!(
            slot.has_voted_in(header.view),
            "a replica whose PREPARE completes a fast certificate still holds that vote (R32)"
        );
        let Some(certificate) = Verified::<CommitCertificate>::assemble_fast(header, matching(), self.members) else {
            return false;
        };
        self.record_committed(certificate)
    }

    /// The last PREPARE that this replica signed at each sequence number. One that is not durable yet will still be sent.
    pub(super) fn votes_to_report(&self) -> Vec<ReportedVote> {
        if !self.members.has_fast_path() {
            return Vec::new();
        }
        let votes = self.log.slots().filter_map(|(_, slot)| slot.own_prepare.as_ref());
        votes.map(|vote| ReportedVote { view: vote.view, sequence: vote.sequence, digest: vote.digest }).collect()
    }

    /// Drops this replica's votes, except those for the batches that a new view proposes again. Such a batch may have committed on
    /// the fast path, and the view may end before this replica votes for it again.
    pub(super) fn drop_omitted_votes(&mut self, new_view: &NewView) {
        invariant!(
            self.voter.is_active && self.voter.view == new_view.view,
            "votes are dropped only on entering the view that omits them (R32)"
        );
        let mut kept: BTreeSet<(SequenceNumber, Digest)> = BTreeSet::new();
        if self.members.has_fast_path() {
            kept.extend(new_view.pre_prepares.iter().map(|header| (header.sequence, header.digest)));
        }
        for slot in self.log.slots_mut() {
            let Some(vote) = &slot.own_prepare else { continue };
            if vote.view != new_view.view && !kept.contains(&(vote.sequence, vote.digest)) {
                slot.own_prepare = None;
            }
        }
    }

    /// Journals [`Record::FastPath`] before the first vote or commit, so that a build without these rules refuses the journal.
    pub(super) fn mark_journal(&mut self) {
        if self.members.has_fast_path() && !self.voter.has_marked_journal {
            self.voter.has_marked_journal = true;
            self.output.record(Record::FastPath);
        }
    }
}

/// A replica's claim, in a view-change, that this was its last PREPARE at the sequence number. It proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedVote {
    pub view: View,
    pub sequence: SequenceNumber,
    pub digest: Digest,
}

impl ReportedVote {
    /// The votes that a view-change reports.
    pub fn all_in(change: &ViewChange) -> impl Iterator<Item = Self> {
        change.votes().map(Self::from_entry)
    }

    /// The votes above `low` that a majority of a quorum reports.
    pub fn candidates<'a>(
        changes: impl IntoIterator<Item = &'a ViewChange>,
        members: &Members,
        low: SequenceNumber,
    ) -> impl Iterator<Item = Self> {
        NewViewPlan::candidates(changes, members.quorum(), low).map(Self::from_entry)
    }

    /// On the wire, a report is an entry without signatures in the list of certificates, so that stored messages keep their encoding.
    pub(super) const fn into_entry(self) -> PreparedCertificate {
        PreparedCertificate::reported_vote(self.view, self.sequence, self.digest)
    }

    const fn from_entry(entry: &PreparedCertificate) -> Self {
        Self { view: entry.view, sequence: entry.sequence, digest: entry.digest }
    }
}
