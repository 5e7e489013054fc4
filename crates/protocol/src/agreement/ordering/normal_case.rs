//! The three phases that commit a batch: pre-prepare, prepare and commit (R4-R6).

use super::log::Header;
use crate::agreement::alarm::Alarm;
use crate::agreement::effects::Event;
use crate::agreement::record::Record;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::{Timer, micros};
use pbft_crypto::Signature;
use pbft_message::{Commit, Evidence, PrePrepare, Prepare, Proposal, SequenceNumber, Signed, Statement, Verified, View};
use std::time::Duration;

impl Replica {
    /// Checks a proposal against R4, stores it in the log as parked, and accepts it if possible.
    pub(crate) fn on_pre_prepare(&mut self, header: Verified<Signed<PrePrepare>>, body: Proposal) -> Result<(), Rejection> {
        let PrePrepare { view, sequence, digest, .. } = **header;
        if let Proposal::Invalid(invalid) = &body {
            self.accuser().accuse(Evidence::InvalidBatch((*header).clone(), invalid.body().clone()));
            return Err(Rejection::InvalidBatch);
        }
        if view != self.context.view {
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
            let must_store = self.body_memory().must_store(sequence);
            self.body_memory().store_body(batch, must_store)?;
        }
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.header.get_or_insert(Header { signed: header, accepted: false });
        }
        self.body_arrived(digest);
        self.try_accept(sequence);
        Ok(())
    }

    /// Accepts the parked pre-prepare at `sequence` if it now meets all conditions (R3, R4).
    pub(crate) fn try_accept(&mut self, sequence: SequenceNumber) {
        if !self.context.active || self.context.is_recovering() {
            return;
        }
        let parked = self.log.slot(sequence).and_then(|slot| slot.header.as_ref()).filter(|header| !header.accepted);
        let Some(header) = parked.map(|header| header.signed.clone()) else { return };
        if let Some(other) = self.ordering.other_committed(&header) {
            // No alarm if a later view committed it: a primary that was left behind cannot know that.
            if other.view <= header.view {
                self.output.report(Event::Alarm(Alarm::ProposalContradictsCommitted(sequence)));
            }
            return;
        }
        if !self.bodies.holds(&header.digest) {
            return self.downloader().request_body(sequence, header.digest);
        }
        if self.is_from_the_future(&header) || !self.body_memory().has_log_memory_for(&header) {
            return;
        }
        if sequence > self.view_changes.reproposed_through && !self.window().admits(&header) {
            self.ordering.beyond_window.insert(sequence);
            return;
        }
        self.bodies.journal(&header.digest, &mut self.output);
        self.output.record(Record::PrePrepare(header.clone().into_inner()));
        let now = self.context.now.monotonic;
        if let Some(slot) = self.log.slot_mut(sequence) {
            slot.header = Some(Header { signed: header.clone(), accepted: true });
            slot.sent_at = now;
            slot.accepted_at = now;
        }
        if let Some(batch) = self.bodies.get(&header.digest) {
            self.requests.proposed(batch, now);
        }
        self.voter().send_prepare(&header);
        self.count_prepares(sequence);
        self.monitor.await_proposal(&self.context, sequence, self.bodies.size(&header.digest));
    }

    /// Whether a new proposal's time is too far ahead. It then stays parked: it is not rejected and causes no suspicion (R3).
    fn is_from_the_future(&mut self, header: &PrePrepare) -> bool {
        if header.sequence <= self.view_changes.reproposed_through {
            return false;
        }
        let latest = self.context.now.wall.saturating_add(micros(self.context.config.timing.clock_drift));
        let ahead = self.bodies.get(&header.digest).map_or(0, |batch| batch.time().saturating_sub(latest));
        if ahead > 0 {
            let wait = Duration::from_micros(ahead).min(self.context.config.timing.max_timeout);
            self.timers.set_at_most(Timer::Parked, self.context.now.monotonic.saturating_add(wait));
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

    /// Accepts the parked proposals for which the window now has room, lowest first.
    pub(crate) fn fill_window(&mut self) {
        while let Some(sequence) = self.ordering.beyond_window.pop_first() {
            self.try_accept(sequence);
            if self.ordering.beyond_window.contains(&sequence) {
                return;
            }
        }
    }

    pub(crate) fn on_prepare(&mut self, prepare: Verified<Signed<Prepare>>, pre_prepare: Signature) -> Result<(), Rejection> {
        self.accuser().compare_proposals(&prepare, pre_prepare);
        if prepare.view != self.context.view {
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
        self.count_prepares(sequence);
        Ok(())
    }

    pub(crate) fn own_commit_durable(&mut self, view: View, sequence: SequenceNumber) {
        let id = self.context.id();
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let Some(commit) = slot.own_commit.clone().filter(|commit| commit.view == view) else { return };
        slot.commits.insert(id, commit.clone());
        self.count_commits(&commit);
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
        self.count_commits(&commit);
        Ok(())
    }
}
