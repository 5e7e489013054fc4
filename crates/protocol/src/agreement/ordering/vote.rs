//! This replica's votes in the normal case: PREPARE (R5) and COMMIT (R6).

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
    pub output: &'a mut Output,
}

impl Voter<'_> {
    pub fn send_prepare(&mut self, header: &Verified<Signed<PrePrepare>>) {
        if self.context.is_primary() || !self.context.is_voting() {
            return;
        }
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
        let Some(header) = slot.accepted().map(|header| header.signature()) else { return };
        slot.prepares.insert(id, (prepare, header));
        self.try_prepared(sequence);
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
