//! Checks view-change and new-view messages, and that committed batches survive a view change (R11, R12, R13).

use super::Checker;
use super::state::view_changes::AcceptedNewView;
use crate::checks::invariant::Invariant;
use crate::checks::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{NULL_DIGEST, NewView, Prepare, PreparedCertificate, SequenceNumber, View, ViewChange};
use std::collections::BTreeMap;

impl Checker {
    /// Checks that a correct replica's view-change message reports everything that it prepared above its low watermark (R11).
    pub(super) fn check_view_change(&mut self, id: u32, change: &ViewChange) {
        let low = change.low_watermark();
        let known = &self.replicas[id as usize].known;
        let stale = known.stable > low;
        let reported: BTreeMap<SequenceNumber, (View, Digest)> =
            change.certificates().map(|certificate| (certificate.sequence, (certificate.view, certificate.digest))).collect();
        let best = known.highest_prepared(low);
        let omitted = best.iter().find(|(sequence, best)| reported.get(*sequence) != Some(*best)).map(|(sequence, _)| *sequence);
        let required = change.votes().filter(|vote| !known.is_optional(vote));
        let votes: BTreeMap<_, _> = required.map(|vote| (vote.sequence, (vote.view, vote.digest))).collect();
        let expected = known.last_votes_above(low);
        self.expect(votes == expected, Invariant::ViewChangeTellsAll, || {
            format!("replica {id} reports the votes {votes:?} for view {}, but its journal holds {expected:?}", change.view)
        });
        self.expect(!stale, Invariant::ViewChangeTellsAll, || format!("replica {id} reports h {low}, which is not its newest"));
        if let Some(sequence) = omitted {
            self.fail(Invariant::ViewChangeTellsAll, || {
                format!("the view-change of replica {id} for view {} omits the batch prepared at {sequence}", change.view)
            });
        }
    }

    /// Checks a new-view message by recomputing it independently of the replica's code (R12, R13).
    pub(super) fn check_new_view(&mut self, id: u32, new_view: &NewView, low: SequenceNumber) {
        let (view, quorum, window) = (new_view.view, self.genesis.quorum(), self.genesis.parameters.log_window);
        let mut senders: Vec<u32> = new_view.view_changes.iter().map(|change| change.replica.0).collect();
        senders.sort_unstable();
        senders.dedup();
        let right_view = new_view.view_changes.iter().all(|change| change.view == view);
        let primary = self.genesis.primary(view);
        let own_among = senders.contains(&primary.0);
        self.expect(
            senders.len() >= quorum && right_view && own_among && new_view.replica == primary,
            Invariant::NewViewFollows,
            || {
                format!(
                    "replica {id} enters view {view} with a new-view from {} based on view-changes of {senders:?}",
                    new_view.replica
                )
            },
        );
        for header in &new_view.pre_prepares {
            let valid = self.authenticator.verify_header(**header, header.signature()).is_ok();
            self.expect(valid && header.view == view, Invariant::NewViewFollows, || {
                format!("replica {id} enters view {view} with a proposal of view {} that its primary did not sign", header.view)
            });
        }
        for change in &new_view.view_changes {
            let whole = Vote::whole(VoteKind::ViewChange, change.view, change);
            let signed = self.votes.get(&(change.replica.0, whole.kind, whole.view, whole.sequence)) == Some(&whole.digest);
            let forged = self.is_correct(change.replica.0) && !signed;
            self.expect(!forged, Invariant::NewViewFollows, || {
                format!("replica {id} enters view {view} with a view-change that replica {} did not sign", change.replica)
            });
            for certificate in change.certificates() {
                self.check_prepared(certificate);
            }
            if let Some(stable) = &change.stable {
                self.check_stable(stable);
            }
        }
        let (min, expected) = expected_proposals(new_view);
        let max = expected.keys().next_back().copied().unwrap_or(min);
        let proposals: BTreeMap<SequenceNumber, Digest> =
            new_view.pre_prepares.iter().map(|header| (header.sequence, header.digest)).collect();
        let whole = proposals.len() == new_view.pre_prepares.len();
        self.expect(whole && proposals == expected && max.above(min) <= window, Invariant::NewViewFollows, || {
            format!("replica {id} enters view {view} with proposals {proposals:?}; the view-changes give {expected:?}")
        });
        // The primary enters the view only once this record is durable.
        self.expect(low >= min || primary.0 == id, Invariant::NewViewFollows, || {
            format!("replica {id} enters view {view} with h {low}, although the new-view proves {min}")
        });
        let accepted = AcceptedNewView { min, proposals };
        let known = self.new_views.entry(view).or_default();
        if known.contains(&accepted) {
            return;
        }
        known.push(accepted);
        let sequences: Vec<SequenceNumber> = self.committed_in.keys().copied().collect();
        for sequence in sequences {
            if let Some(digest) = self.agreed_digest(sequence) {
                self.check_reproposed(sequence, digest);
            }
        }
    }

    /// Checks that a prepare agrees with the view's new-view message, whatever else the primary has sent (R13).
    pub(super) fn check_matches_new_view(&mut self, id: u32, prepare: &Prepare) {
        let Prepare { view, sequence, digest, .. } = *prepare;
        let Some(accepted) = self.new_views.get(&view) else { return };
        let allows = |accepted: &AcceptedNewView| match accepted.proposals.get(&sequence) {
            Some(proposal) => *proposal == digest,
            None => accepted.proposals.last_key_value().is_none_or(|(last, _)| sequence > *last),
        };
        self.expect(accepted.iter().any(allows), Invariant::NewViewFollows, || {
            format!("replica {id} prepares {} at {sequence} in view {view}, contrary to the new-view", digest.short())
        });
    }

    /// Checks that every later new-view message proposes a committed batch again, unless its checkpoint covers the batch.
    pub(super) fn check_reproposed(&mut self, sequence: SequenceNumber, digest: Digest) {
        let Some(view) = self.committed_in.get(&sequence).copied() else { return };
        let later = self.new_views.range(view.next()..);
        let forgetful = later
            .flat_map(|(view, accepted)| accepted.iter().map(move |accepted| (*view, accepted)))
            .find(|(_, accepted)| accepted.min < sequence && accepted.proposals.get(&sequence) != Some(&digest))
            .map(|(view, _)| view);
        if let Some(forgetful) = forgetful {
            self.fail(Invariant::CommittedIsReproposed, || {
                format!("{} was committed at {sequence} in view {view}, but view {forgetful} omits it", digest.short())
            });
        }
    }
}

/// Computes min-s and the proposals O that a new-view message must contain, in the PBFT paper's terms (R12).
pub(super) fn expected_proposals(new_view: &NewView) -> (SequenceNumber, BTreeMap<SequenceNumber, Digest>) {
    proposals_after(&new_view.view_changes.iter().map(|change| &**change).collect::<Vec<_>>())
}

/// The same for a quorum of view changes.
pub(super) fn proposals_after(changes: &[&ViewChange]) -> (SequenceNumber, BTreeMap<SequenceNumber, Digest>) {
    let min = changes.iter().map(|change| change.low_watermark()).max().unwrap_or_default();
    let mut entries: BTreeMap<SequenceNumber, Vec<&PreparedCertificate>> = BTreeMap::new();
    for entry in changes.iter().flat_map(|change| &change.prepared).filter(|entry| entry.sequence > min) {
        entries.entry(entry.sequence).or_default().push(entry);
    }
    let best: BTreeMap<SequenceNumber, Digest> =
        entries.iter().filter_map(|(sequence, entries)| Some((*sequence, choose(entries, changes.len())?))).collect();
    let max = best.keys().next_back().copied().unwrap_or(min);
    let digest = |sequence| best.get(&sequence).copied().unwrap_or(NULL_DIGEST);
    (min, (min.0 + 1..=max.0).map(SequenceNumber).map(|sequence| (sequence, digest(sequence))).collect())
}

/// The digest that most of a quorum voted for after the last certificate's view, or else that certificate's (R32).
fn choose(entries: &[&PreparedCertificate], quorum: usize) -> Option<Digest> {
    let certificate = entries.iter().filter(|entry| !entry.prepares.is_empty()).max_by_key(|entry| entry.view);
    let later = || entries.iter().filter(|entry| certificate.is_none_or(|certificate| entry.view > certificate.view));
    let voted = later().find(|vote| later().filter(|other| other.digest == vote.digest).count() * 2 > quorum);
    voted.or(certificate).map(|entry| entry.digest)
}
