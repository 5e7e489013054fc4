//! The three phases that commit a batch: pre-prepare, prepare and commit (R4-R6).

use super::log::Header;
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::{Action, Deferred, Event};
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::{Timer, micros};
use pbft_crypto::{Digest, Signature};
use pbft_message::{
    Batch, Commit, CommitCertificate, Evidence, Message, PrePrepare, Prepare, PreparedCertificate, Proposal, SequenceNumber,
    Signed, Statement, Verified, View,
};
use std::time::Duration;

impl Replica {
    /// Checks a proposal against R4, stores it in the log as parked, and accepts it if possible.
    pub(crate) fn on_pre_prepare(&mut self, header: Verified<Signed<PrePrepare>>, body: Proposal) -> Result<(), Rejection> {
        let PrePrepare { view, sequence, digest, .. } = **header;
        if let Proposal::Invalid(invalid) = &body {
            self.accuse(Evidence::InvalidBatch((*header).clone(), invalid.body().clone()));
            return Err(Rejection::InvalidBatch);
        }
        if view != self.view {
            return Err(Rejection::WrongView);
        }
        if !self.log.contains(sequence) {
            return Err(Rejection::OutsideWatermarks);
        }
        self.reset_primary_timer();
        if let Some(known) = self.log.slot(sequence).and_then(|slot| slot.header.as_ref()).map(|known| &known.signed) {
            if known.view < view {
                // This view is not entered yet, and the previous view's proposal is still needed. The primary will retransmit.
                return Err(Rejection::WrongView);
            }
            if known.digest != digest {
                return Err(Rejection::ConflictingPrePrepare);
            }
            if self.bodies.holds(&digest) {
                return Err(Rejection::Duplicate);
            }
        }
        if let Proposal::Valid(batch) = body {
            self.store_body(batch, self.must_store(sequence))?;
        }
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.header.get_or_insert(Header { signed: header, accepted: false });
        }
        self.body_arrived(digest);
        self.try_accept(sequence);
        Ok(())
    }

    /// Stores a body if it fits the memory limit (R19). `is_next` marks the next batch to execute, without which nothing is freed.
    pub(crate) fn store_body(&mut self, batch: Verified<Batch>, is_next: bool) -> Result<(), Rejection> {
        if !self.free_space_for(&batch) && !self.may_exceed_limit(batch.digest(), is_next) {
            return Err(Rejection::LogFull);
        }
        self.bodies.hold(batch, false);
        Ok(())
    }

    /// Whether to store a body that does not fit. The next batch may exceed the limit once; a checkpoint or a view change then
    /// frees memory. Nothing frees it for the batches that a view change carries over, so those are never refused.
    fn may_exceed_limit(&self, digest: Digest, is_next: bool) -> bool {
        let is_cited = || self.view_changes.cited_digests(self.log.low()).any(|cited| cited == digest);
        let builds_new_view = !self.active && self.is_primary();
        (is_next && self.bodies.bytes() <= self.config.limits.body_bytes) || ((is_next || builds_new_view) && is_cited())
    }

    /// Whether to store a proposal despite the memory limit: without the next batch to execute, nothing is ever freed. The
    /// exception ends at half of the limit, which a correct primary never exceeds between checkpoints.
    fn must_store(&self, sequence: SequenceNumber) -> bool {
        self.is_executed_next(sequence) && !self.is_log_memory_full()
    }

    pub(super) fn is_executed_next(&self, sequence: SequenceNumber) -> bool {
        sequence == self.ordering.executed_or_fetching().next()
    }

    /// Returns whether the batch fits, after evicting settled batches and abandoned proposals if needed. Settled batches are kept
    /// only for lagging peers, and a replica that is catching up reaches no checkpoint that would free them.
    fn free_space_for(&mut self, batch: &Verified<Batch>) -> bool {
        let fits = |replica: &Self| replica.bodies.bytes().saturating_add(batch.bytes().len()) <= replica.config.limits.body_bytes;
        if self.bodies.holds(&batch.digest()) || fits(self) {
            return true;
        }
        self.evict_settled(self.config.limits.settled_bytes(), self.log.low());
        if !fits(self) {
            self.evict_abandoned();
        }
        fits(self)
    }

    /// Accepts the parked pre-prepare at `sequence` if it now meets all conditions (R3, R4).
    pub(crate) fn try_accept(&mut self, sequence: SequenceNumber) {
        if !self.active || self.is_recovering() {
            return;
        }
        let parked = self.log.slot(sequence).and_then(|slot| slot.header.as_ref()).filter(|header| !header.accepted);
        let Some(header) = parked.map(|header| header.signed.clone()) else { return };
        if let Some(other) = self.ordering.other_committed(&header) {
            // No alarm if a later view committed it: a primary that was left behind cannot know that.
            if other.view <= header.view {
                self.report(Event::Alarm(Alarm::ProposalContradictsCommitted(sequence)));
            }
            return;
        }
        if !self.bodies.holds(&header.digest) {
            return self.request_body(header.digest);
        }
        if self.is_from_the_future(&header) || !self.has_log_memory_for(&header) {
            return;
        }
        self.journal_body(&header.digest);
        self.output.record(Record::PrePrepare(header.clone().into_inner()));
        let now = self.now.monotonic;
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.header = Some(Header { signed: header.clone(), accepted: true });
            slot.sent_at = now;
            slot.accepted_at = now;
        }
        if let Some(batch) = self.bodies.get(&header.digest) {
            self.requests.proposed(batch, now);
        }
        self.send_prepare(&header);
        self.try_prepared(sequence);
        self.measure_proposal(sequence);
        self.track_accepted(sequence, self.bodies.size(&header.digest));
    }

    /// Whether a new proposal's time is too far ahead. It then stays parked: it is not rejected and causes no suspicion (R3).
    fn is_from_the_future(&mut self, header: &PrePrepare) -> bool {
        if header.sequence <= self.view_changes.reproposed_through {
            return false;
        }
        let latest = self.now.wall.saturating_add(micros(self.config.timing.clock_drift));
        let ahead = self.bodies.get(&header.digest).map_or(0, |batch| batch.time().saturating_sub(latest));
        if ahead > 0 {
            let wait = Duration::from_micros(ahead).min(self.config.timing.max_timeout);
            self.timers.set_at_most(Timer::Parked, self.now.monotonic.saturating_add(wait));
        }
        ahead > 0
    }

    /// Accepts the parked pre-prepares that now meet all conditions.
    pub(crate) fn retry_parked(&mut self) {
        let parked: Vec<SequenceNumber> = self
            .log
            .slots()
            .filter(|(_, slot)| slot.header.as_ref().is_some_and(|header| !header.accepted))
            .map(|(sequence, _)| sequence)
            .collect();
        for sequence in parked {
            self.try_accept(sequence);
        }
    }

    pub(super) fn journal_body(&mut self, digest: &Digest) {
        if let Some(batch) = self.bodies.take_unjournaled(digest) {
            self.output.record(Record::Body(batch.bytes().clone()));
        }
    }

    pub(crate) fn send_prepare(&mut self, header: &Verified<Signed<PrePrepare>>) {
        if self.is_primary() || !self.is_voting() {
            return;
        }
        let PrePrepare { view, sequence, digest, .. } = ***header;
        let prepare = self.signer.sign(Prepare { view, sequence, digest, replica: self.id() });
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.own_prepare = Some(prepare.clone());
        }
        let prepare = prepare.into_inner();
        self.output.record(Record::Prepare(prepare.clone()));
        self.output.await_durable(Deferred::Prepare(view, sequence));
        self.output.after(Action::Broadcast(Message::Prepare { prepare, pre_prepare: header.signature() }));
    }

    pub(crate) fn own_prepare_durable(&mut self, view: View, sequence: SequenceNumber) {
        let id = self.id();
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let Some(prepare) = slot.own_prepare.clone().filter(|prepare| prepare.view == view) else { return };
        let Some(header) = slot.accepted().map(|header| header.signature()) else { return };
        slot.prepares.insert(id, (prepare, header));
        self.try_prepared(sequence);
    }

    pub(crate) fn on_prepare(&mut self, prepare: Verified<Signed<Prepare>>, pre_prepare: Signature) -> Result<(), Rejection> {
        self.compare_proposals(&prepare, pre_prepare);
        if prepare.view != self.view {
            return Err(Rejection::WrongView);
        }
        let sequence = prepare.sequence;
        let slot = self.log.slot_mut(sequence).ok_or(Rejection::OutsideWatermarks)?;
        if let Some((known, _)) = slot.prepares.get(&prepare.replica).filter(|(known, _)| known.view == prepare.view) {
            let same = known.digest == prepare.digest;
            return Err(if same { Rejection::Duplicate } else { Rejection::ConflictingVote });
        }
        let earlier = slot.prepares.insert(prepare.replica, (prepare, pre_prepare));
        if let Some((earlier, _)) = earlier {
            self.equivocation_cache.insert(Statement::Prepare(earlier.into_inner()));
        }
        self.try_prepared(sequence);
        Ok(())
    }

    /// Sends COMMIT (R6) if the slot is prepared: it has the body, the pre-prepare and `quorum - 1` matching prepares (R5).
    pub(crate) fn try_prepared(&mut self, sequence: SequenceNumber) {
        let view = self.view;
        if !self.active || !self.is_voting() {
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
        let Some(certificate) = Verified::<PreparedCertificate>::assemble(header, prepares, self.genesis()) else { return };
        let digest = certificate.digest;
        let commit = self.signer.sign(Commit { view, sequence, digest, replica: self.id() });
        let now = self.now.monotonic;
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

    pub(crate) fn own_commit_durable(&mut self, view: View, sequence: SequenceNumber) {
        let id = self.id();
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let Some(commit) = slot.own_commit.clone().filter(|commit| commit.view == view) else { return };
        slot.commits.insert(id, commit.clone());
        self.try_committed(&commit);
    }

    pub(crate) fn on_commit(&mut self, commit: Verified<Signed<Commit>>) -> Result<(), Rejection> {
        let slot = self.log.slot_mut(commit.sequence).ok_or(Rejection::OutsideWatermarks)?;
        if let Some(known) = slot.commits.get(&commit.replica) {
            if known.view == commit.view && known.digest != commit.digest {
                return Err(Rejection::ConflictingVote);
            }
            if known.view >= commit.view {
                return Err(Rejection::Duplicate);
            }
        }
        if let Some(earlier) = slot.commits.insert(commit.replica, commit.clone()) {
            self.equivocation_cache.insert(Statement::Commit(earlier.into_inner()));
        }
        self.try_committed(&commit);
        Ok(())
    }

    /// Commits the batch if a quorum of commits matches `vote`, whichever view this replica is in (R6).
    fn try_committed(&mut self, vote: &Commit) {
        let Some(slot) = self.log.slot(vote.sequence) else { return };
        if let Some(certificate) = Verified::<CommitCertificate>::assemble(vote, slot.commits.values(), self.genesis()) {
            self.learn_committed(certificate);
        }
    }
}
