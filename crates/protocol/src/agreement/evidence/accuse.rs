//! Verifying, storing and broadcasting evidence (R17).

use super::cache::EquivocationCache;
use super::detect::Detector;
use crate::agreement::context::Context;
use crate::agreement::effects::{Action, Event, Output};
use crate::agreement::epoch::state::Epochs;
use crate::agreement::liveness::pacemaker::Pacemaker;
use crate::agreement::reason::Reason;
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use crate::agreement::rules::view_change::ViewChanges;
use pbft_crypto::Signature;
use pbft_message::{
    Evidence, EvidenceKind, Message, NewView, PrePrepare, Prepare, ReplicaId, Signed, Statement, Verified, ViewChange,
};
use std::collections::BTreeSet;

/// Turns contradictions into evidence, and tells the pacemaker who is accused.
pub(crate) struct Accuser<'a> {
    pub equivocation_cache: &'a EquivocationCache,
    pub epochs: &'a Epochs,
    pub log: &'a Log,
    pub ordering: &'a Ordering,
    pub view_changes: &'a ViewChanges,
    pub context: &'a mut Context,
    pub pacemaker: &'a mut Pacemaker,
    pub evidence: &'a mut Vec<Verified<Evidence>>,
    pub output: &'a mut Output,
}

impl Accuser<'_> {
    /// Handles evidence found locally. Its parts are already verified, but it is verified again as a whole, so that only evidence
    /// that a third party would accept is stored. Known evidence skips that work.
    pub fn accuse(&mut self, evidence: Evidence) {
        if !self.detector().should_store(&evidence) && !self.implicates_primary(&evidence) {
            return;
        }
        if let Ok(evidence) = self.context.config.authenticator.verify_evidence(evidence) {
            // Evidence that is not stored still makes this replica suspect the primary.
            let _ = self.on_evidence(evidence);
        }
    }

    /// Whether the evidence would raise a new suspicion of the primary, even if it exceeds the storage limit (R10).
    fn implicates_primary(&self, evidence: &Evidence) -> bool {
        let (accused, _, view) = evidence.lie();
        (accused, view) == (self.context.primary(), self.context.view())
            && self.context.is_voting()
            && self.pacemaker.reason() != Some(Reason::Evidence)
    }

    /// Suspects the primary if it is the accused (R10). Journals new evidence and broadcasts it once.
    pub fn on_evidence(&mut self, evidence: Verified<Evidence>) -> Result<(), Rejection> {
        let (accused, kind, view) = evidence.lie();
        if (accused, view) == (self.context.primary(), self.context.view()) {
            self.pacemaker.on_lie(self.context);
        }
        if !self.detector().should_store(&evidence) {
            return Err(Rejection::Duplicate);
        }
        self.evidence.push(evidence.clone());
        self.output.record(Record::Evidence((*evidence).clone()));
        self.output.after(Action::Broadcast(Message::Evidence(evidence.into_inner())));
        self.output.after(Action::Tell(Event::Evidence { accused, kind }));
        self.pacemaker.convicted = self.convicted();
        Ok(())
    }

    /// Compares each statement with everything held from the same signer, and accuses a signer that contradicts itself.
    pub fn compare(&mut self, statements: &[Statement]) {
        let contradictions: Vec<Evidence> =
            statements.iter().flat_map(|statement| self.detector().contradictions(statement)).collect();
        for evidence in contradictions {
            self.accuse(evidence);
        }
    }

    /// Checks the prepared certificates in a view-change for contradictions.
    pub fn compare_view_change(&mut self, change: &Signed<ViewChange>) {
        let members = self.context.members().clone();
        for certificate in change.certificates() {
            if self.detector().is_disputed(certificate.view, certificate.sequence, certificate.digest) {
                self.compare(&certificate.statements(&members).collect::<Vec<_>>());
            }
        }
    }

    /// Checks the view-changes and pre-prepares in a new-view for contradictions.
    pub fn compare_new_view(&mut self, new_view: &Signed<NewView>) {
        for change in &new_view.view_changes {
            self.compare(&[Statement::ViewChange(Box::new(change.clone()))]);
            self.compare_view_change(change);
        }
        self.compare(&new_view.pre_prepares.iter().cloned().map(Statement::PrePrepare).collect::<Vec<_>>());
    }

    /// Checks the primary's signature in a prepare with a conflicting digest: it may be the other half of an equivocation (R5).
    pub fn compare_proposals(&mut self, prepare: &Prepare, pre_prepare: Signature) {
        let Prepare { view, sequence, digest, .. } = *prepare;
        let primary = self.context.members().primary(view);
        if self.detector().is_known((primary, EvidenceKind::TwoPrePrepares, view))
            || !self.detector().is_disputed(view, sequence, digest)
        {
            return;
        }
        let half = PrePrepare { view, sequence, digest, replica: primary };
        if let Ok(half) = self.context.config.authenticator.verify_header(half, pre_prepare) {
            self.compare(&[Statement::PrePrepare(half.into_inner())]);
        }
    }

    /// The members against whose keys there is evidence. If more than f have lied at some time, none counts, or none might be left to
    /// lead. A lie in the current view still ends it.
    pub fn convicted(&self) -> BTreeSet<ReplicaId> {
        let earlier = self.epochs.past_evidence.iter().filter_map(|past| self.context.chain().head().replica_with(past.accused));
        let convicted: BTreeSet<ReplicaId> = self.evidence.iter().map(|known| known.accused().0).chain(earlier).collect();
        if convicted.len() <= self.context.members().max_faulty() { convicted } else { BTreeSet::new() }
    }

    pub fn detector(&self) -> Detector<'_> {
        let Self { context, log, ordering, view_changes, evidence, equivocation_cache, .. } = self;
        Detector { context, log, ordering, view_changes, evidence, equivocation_cache }
    }
}
