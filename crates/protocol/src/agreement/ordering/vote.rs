//! This replica's votes in the normal case: PREPARE (R5) and COMMIT (R6), which the fast path can save (R31).

use super::fast_path::FastPath;
use super::log::Log;
use super::state::Ordering;
use crate::agreement::context::Context;
use crate::agreement::effects::{Action, Deferred, Output};
use crate::agreement::record::Record;
use pbft_message::{Commit, Message, PrePrepare, Prepare, PreparedCertificate, SequenceNumber, Signed, Verified, View};

/// Signs this replica's prepares and commits.
pub(crate) struct Voter<'a> {
    pub context: &'a Context,
    pub ordering: &'a Ordering,
    pub log: &'a mut Log,
    pub fast_path: &'a mut FastPath,
    pub output: &'a mut Output,
}

impl Voter<'_> {
    pub fn send_prepare(&mut self, header: &Verified<Signed<PrePrepare>>) {
        // The primary's vote serves only the fast path. Its pre-prepare cannot stand in, because that leaves before it is durable.
        let is_useful = !self.context.is_primary() || (self.context.has_fast_path() && self.fast_path.is_within_reach());
        if !is_useful || !self.context.is_voting() {
            return;
        }
        self.fast_path.mark_journal(self.context, self.output);
        let PrePrepare { view, sequence, digest, .. } = ***header;
        let prepare = self.context.signer.sign(Prepare { view, sequence, digest, replica: self.context.id() });
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.own_prepare = Some(prepare.clone());
        }
        let prepare = prepare.into_inner();
        self.output.record(Record::Prepare(prepare.clone()));
        self.output.await_durable(Deferred::Prepare(view, sequence));
        self.output.after(Action::Broadcast(Message::Prepare { prepare, pre_prepare: header.signature() }));
    }

    pub fn own_prepare_durable(&mut self, view: View, sequence: SequenceNumber) {
        let id = self.context.id();
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let Some(prepare) = slot.own_prepare.clone().filter(|prepare| prepare.view == view) else { return };
        let Some(header) = slot.accepted().filter(|header| header.view == view).map(|header| header.signature()) else { return };
        slot.prepares.insert(id, (prepare, header));
    }

    /// Whether to hold back the COMMIT of a slot that could prepare, because nobody may need it (R31).
    pub fn delays_commit(&mut self, sequence: SequenceNumber) -> bool {
        let (genesis, now) = (self.context.genesis(), self.context.now.monotonic);
        let Some(slot) = self.log.slot_mut(sequence).filter(|_| self.context.has_fast_path()) else { return false };
        let since = *slot.preparable_at.get_or_insert(now);
        let Some(header) = slot.accepted() else { return false };
        if slot.commit_senders(header.view, header.digest).next().is_some() {
            return false;
        }
        if self.ordering.committed(sequence).is_some() {
            return true;
        }
        // A COMMIT could not become durable before this replica's own prepare does.
        let others = slot.prepare_senders().filter(|sender| *sender != self.context.id()).count();
        let awaits_only_own_vote = others.saturating_add(1) == genesis.replica_count();
        slot.has_voted_in(header.view) && (awaits_only_own_vote || self.fast_path.wait(self.context, sequence, since))
    }

    /// Sends COMMIT (R6) if the slot is prepared: it has the body, the pre-prepare and `quorum - 1` matching prepares (R5).
    pub fn try_prepared(&mut self, sequence: SequenceNumber) {
        let view = self.context.view;
        if !self.context.active || !self.context.is_voting() {
            return;
        }
        let Some(slot) = self.log.slot(sequence) else { return };
        if slot.own_commit.is_some() {
            return;
        }
        let Some(header) = slot.accepted() else { return };
        if self.ordering.other_committed(header).is_some() {
            return;
        }
        let prepares = slot.prepares.values().map(|(prepare, _)| prepare);
        let Some(certificate) = Verified::<PreparedCertificate>::assemble(header, prepares, self.context.genesis()) else { return };
        let digest = certificate.digest;
        let commit = self.context.signer.sign(Commit { view, sequence, digest, replica: self.context.id() });
        let now = self.context.now.monotonic;
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.prepared = Some(certificate.clone());
            slot.own_commit = Some(commit.clone());
            slot.sent_at = now;
        }
        self.output.record(Record::Prepared(certificate.into_inner()));
        self.output.record(Record::Commit(commit.clone().into_inner()));
        self.output.await_durable(Deferred::Commit(view, sequence));
        self.output.after(Action::Broadcast(Message::Commit(commit.into_inner())));
    }
}
