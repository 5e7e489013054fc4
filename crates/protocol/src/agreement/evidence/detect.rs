//! Finding contradictions between a replica's signed statements (R17).
//!
//! Each statement is compared with its signer's others in the log, certificates, view-changes, new-views and the cache.

use super::MAX_EVIDENCE_PER_KIND;
use super::cache::EquivocationCache;
use crate::agreement::context::Context;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::{Log, Slot};
use crate::agreement::rules::view_change::ViewChanges;
use pbft_crypto::{Digest, Signature};
use pbft_message::{
    Commit, Evidence, EvidenceKind, Lie, NewView, PrePrepare, Prepare, PreparedCertificate, ReplicaId, SequenceNumber, Signed,
    Statement, Verified, View, ViewChange, codec,
};

/// Searches all that this replica holds for statements that contradict a new one.
pub(crate) struct Detector<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub ordering: &'a Ordering,
    pub view_changes: &'a ViewChanges,
    pub evidence: &'a [Verified<Evidence>],
    pub equivocation_cache: &'a EquivocationCache,
}

impl Detector<'_> {
    /// Whether the evidence is unknown, within the limit for its kind, and small enough for peers to accept as a message (R19).
    pub fn should_store(&self, evidence: &Evidence) -> bool {
        let (accused, kind, _) = evidence.lie();
        let alike = self.evidence.iter().map(|known| known.lie()).filter(|known| (known.0, known.1) == (accused, kind));
        let fits = || codec::encoded_size(evidence) < self.context.members().max_message_bytes();
        alike.count() < MAX_EVIDENCE_PER_KIND && !self.is_known(evidence.lie()) && fits()
    }

    pub fn is_known(&self, lie: Lie) -> bool {
        self.evidence.iter().any(|known| known.lie() == lie)
    }

    /// Whether a proposal or prepare with another digest is held for this view and sequence number.
    pub fn is_disputed(&self, view: View, sequence: SequenceNumber, digest: Digest) -> bool {
        let prepared = |slot: &Slot| slot.prepares.values().any(|(prepare, _)| prepare.view == view && prepare.digest != digest);
        self.log.slot(sequence).is_some_and(prepared)
            || self.headers(view, sequence).any(|header| header.digest != digest)
            || self.certificates(view, sequence).any(|certificate| certificate.digest != digest)
    }

    pub fn contradictions(&self, statement: &Statement) -> Vec<Evidence> {
        let held = match statement {
            Statement::PrePrepare(header) => self.other_pre_prepares(header),
            Statement::Prepare(prepare) => self.other_prepares(prepare),
            Statement::Commit(commit) => self.other_commits(commit),
            Statement::ViewChange(change) => self.other_view_changes(change),
            Statement::NewView(new_view) => self.other_new_views(new_view),
            Statement::Checkpoint(_) => vec![],
        };
        let cached = self.equivocation_cache.by_signer(statement.key().signer);
        held.iter().chain(cached).filter_map(|other| Evidence::between(other, statement)).collect()
    }

    fn other_pre_prepares(&self, header: &Signed<PrePrepare>) -> Vec<Statement> {
        let PrePrepare { view, sequence, digest, .. } = **header;
        let known = self.headers(view, sequence).filter(|known| known.digest != digest).cloned();
        let certificates = self.certificates(view, sequence).filter(|known| known.digest != digest);
        let certified = certificates.map(|certificate| certificate.pre_prepare(self.context.members()));
        known.chain(certified).chain(self.pre_prepare_from_prepares(header)).map(Statement::PrePrepare).collect()
    }

    /// Rebuilds a conflicting pre-prepare from the primary's signature in a prepare. Trying f + 1 conflicting prepares suffices:
    /// one is from a correct replica, so the signature that it carries is valid.
    fn pre_prepare_from_prepares(&self, header: &PrePrepare) -> Option<Signed<PrePrepare>> {
        let slot = self.log.slot(header.sequence)?;
        if self.is_known((header.replica, EvidenceKind::TwoPrePrepares, header.view)) {
            return None;
        }
        let differs = |prepare: &Prepare| prepare.view == header.view && prepare.digest != header.digest;
        let differing = slot.prepares.values().filter(|(prepare, _)| differs(prepare)).take(self.context.members().weak_quorum());
        let half = |(prepare, signature): &(Verified<Signed<Prepare>>, Signature)| {
            let half = PrePrepare { digest: prepare.digest, ..*header };
            self.context.config.authenticator.verify_header(half, *signature).ok()
        };
        differing.filter_map(half).next().map(Verified::into_inner)
    }

    fn other_prepares(&self, prepare: &Signed<Prepare>) -> Vec<Statement> {
        let Prepare { view, sequence, digest, replica } = **prepare;
        let known = self.log.slot(sequence).and_then(|slot| slot.prepares.get(&replica)).map(|(known, _)| (**known).clone());
        let known = known.filter(|known| known.view == view && known.digest != digest);
        let certificates = self.certificates(view, sequence).filter(|known| known.digest != digest);
        let certified = certificates.filter_map(|certificate| certificate.prepare_of(replica));
        known
            .into_iter()
            .chain(certified)
            .map(Statement::Prepare)
            .chain(self.other_committed_vote(view, sequence, digest, replica))
            .collect()
    }

    fn other_commits(&self, commit: &Signed<Commit>) -> Vec<Statement> {
        let Commit { view, sequence, digest, replica } = **commit;
        let known = self.log.slot(sequence).and_then(|slot| slot.commits.get(&replica)).map(|known| (**known).clone());
        let known = known.filter(|known| known.view == view && known.digest != digest);
        let hiding = self.held_view_changes().filter(|change| change.hides(commit));
        let commits = known.into_iter().map(Statement::Commit).chain(self.other_committed_vote(view, sequence, digest, replica));
        commits.chain(hiding.map(|change| Statement::ViewChange(Box::new(change.clone())))).collect()
    }

    /// The vote of `replica` in the commit certificate of another digest. It is a prepare if that certificate is fast.
    fn other_committed_vote(&self, view: View, sequence: SequenceNumber, digest: Digest, replica: ReplicaId) -> Option<Statement> {
        let certificate = self.ordering.committed(sequence);
        let certificate = certificate.filter(|certificate| certificate.view == view && certificate.digest != digest);
        certificate?.vote_of(replica, self.context.members())
    }

    fn other_view_changes(&self, change: &Signed<ViewChange>) -> Vec<Statement> {
        let same_signer_and_view = |known: &&Signed<ViewChange>| (known.replica, known.view) == (change.replica, change.view);
        let others = self.held_view_changes().filter(same_signer_and_view).filter(|known| ***known != **change);
        let voted = self.log.slots().filter_map(|(_, slot)| slot.commits.get(&change.replica)).map(|commit| (**commit).clone());
        let committed = self.ordering.committed_above(change.low_watermark());
        let certified = committed.filter(|certificate| certificate.view < change.view);
        let certified = certified.filter_map(|certificate| match certificate.vote_of(change.replica, self.context.members())? {
            Statement::Commit(commit) => Some(commit),
            _ => None,
        });
        let hidden = voted.chain(certified).find(|commit| change.hides(commit));
        let others = others.map(|known| Statement::ViewChange(Box::new(known.clone())));
        others.chain(hidden.map(Statement::Commit)).collect()
    }

    fn other_new_views(&self, new_view: &Signed<NewView>) -> Vec<Statement> {
        let current = self.view_changes.current().map(|current| &**current);
        let refused = self.evidence.iter().filter_map(|known| match &**known {
            Evidence::FalseNewView(refused) => Some(&**refused),
            _ => None,
        });
        let same_signer_and_view = |known: &&Signed<NewView>| (known.replica, known.view) == (new_view.replica, new_view.view);
        let others = current.into_iter().chain(refused).filter(same_signer_and_view).filter(|known| ***known != **new_view);
        others.map(|known| Statement::NewView(Box::new(known.clone()))).collect()
    }

    /// The pre-prepares held for this view and sequence number, in the log and in the new-view.
    fn headers(&self, view: View, sequence: SequenceNumber) -> impl Iterator<Item = &Signed<PrePrepare>> {
        let logged = self.log.slot(sequence).and_then(|slot| slot.header.as_ref()).map(|header| &*header.signed);
        let current = self.view_changes.current().filter(|current| current.view == view);
        let proposed = current.and_then(|current| {
            let index = current.pre_prepares.binary_search_by_key(&sequence, |header| header.sequence).ok()?;
            current.pre_prepares.get(index)
        });
        logged.into_iter().chain(proposed).filter(move |header| header.view == view)
    }

    /// The prepared certificates held for this view and sequence number, in the log and in view-changes.
    fn certificates(&self, view: View, sequence: SequenceNumber) -> impl Iterator<Item = &PreparedCertificate> {
        let own = self.log.slot(sequence).and_then(|slot| slot.prepared.as_deref());
        let reported = self.held_view_changes().filter_map(move |change| {
            let index = change.prepared.binary_search_by_key(&(sequence, false), PreparedCertificate::sort_key).ok()?;
            change.prepared.get(index)
        });
        own.into_iter().chain(reported).filter(move |certificate| certificate.view == view)
    }

    /// Each sender's newest view-change, and those in the current new-view. All are verified, so their certificates are sorted.
    fn held_view_changes(&self) -> impl Iterator<Item = &Signed<ViewChange>> {
        let cited = self.view_changes.current().into_iter().flat_map(|new_view| &new_view.view_changes);
        self.view_changes.received().values().map(|change| &**change).chain(cited)
    }
}
