//! When a backup accepts a proposal: once it has the body, the time is right, and there is room (R3, R4, R19).

use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::{Timer, micros};
use pbft_message::{Evidence, PrePrepare, Proposal, SequenceNumber, Signed, Verified};
use std::time::Duration;

impl Replica {
    /// Stores a proposal's body, parks its header in the log, and accepts it if possible.
    pub(crate) fn on_pre_prepare(&mut self, header: Verified<Signed<PrePrepare>>, body: Proposal) -> Result<(), Rejection> {
        let PrePrepare { view, sequence, digest, .. } = **header;
        if let Proposal::Invalid(invalid) = &body {
            self.accuser().accuse(Evidence::InvalidBatch((*header).clone(), invalid.body().clone()));
            return Err(Rejection::InvalidBatch);
        }
        if view == self.context.view() && self.log.contains(sequence) {
            self.pacemaker.on_heartbeat(&self.context);
        }
        // A refused header must not get its body into memory.
        self.rules().check_pre_prepare(&header)?;
        let is_known = self.log.slot(sequence).is_some_and(|slot| slot.header.is_some());
        if is_known && self.bodies.holds(&digest) {
            return Err(Rejection::Duplicate);
        }
        if let Proposal::Valid(batch) = body {
            let must_store = self.body_memory().must_store(sequence);
            self.body_memory().store_body(batch, must_store)?;
        }
        self.rules().record_pre_prepare(header)?;
        self.body_arrived(digest);
        self.try_accept(sequence);
        Ok(())
    }

    /// Accepts the parked pre-prepare at `sequence` and votes for it, unless it must wait longer.
    pub(crate) fn try_accept(&mut self, sequence: SequenceNumber) {
        let Some(header) = self.rules().acceptable_pre_prepare(sequence) else { return };
        if self.is_settled_reproposal(sequence) {
            return;
        }
        if !self.bodies.holds(&header.digest) {
            return self.downloader().request_body(sequence, header.digest);
        }
        if self.is_from_the_future(&header) || !self.body_memory().has_log_memory_for(&header) {
            return;
        }
        if sequence > self.view_changes.reproposed_through() && !self.window().admits(&header) {
            self.beyond_window.insert(sequence);
            return;
        }

        self.rules().accept_pre_prepare(sequence);
        if self.fast_path.is_prepare_useful(&self.context) {
            self.rules().send_prepare(sequence);
        }

        let now = self.context.now.monotonic;
        self.times.record_acceptance(sequence, now);
        if let Some(batch) = self.bodies.get(&header.digest) {
            self.requests.proposed(batch, now);
            if sequence > self.view_changes.reproposed_through() {
                self.proposer.idle.record_batch(&self.context);
            }
        }
        self.count_prepares(sequence);
    }

    /// Whether a re-proposal needs no votes, because this replica and a weak quorum of peers have the batch's commit certificate. They
    /// serve it to any replica that lacks it (R23), and a change of primary saves most of its signatures.
    fn is_settled_reproposal(&self, sequence: SequenceNumber) -> bool {
        let is_committed = sequence <= self.view_changes.reproposed_through() && self.ordering.committed(sequence).is_some();
        is_committed && sequence <= self.ordering.frontier && sequence <= self.peers.executed(self.context.members())
    }

    /// Whether a new proposal's time is too far ahead. It then stays parked: it is not rejected and causes no suspicion (R3).
    fn is_from_the_future(&mut self, header: &PrePrepare) -> bool {
        if header.sequence <= self.view_changes.reproposed_through() {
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
        let parked = self.log.slots().filter_map(|(_, slot)| slot.parked());
        let parked: Vec<SequenceNumber> = parked.map(|header| header.sequence).collect();
        for sequence in parked {
            self.try_accept(sequence);
        }
    }

    /// Accepts the parked proposals for which the window now has room, lowest first.
    pub(crate) fn fill_window(&mut self) {
        while let Some(sequence) = self.beyond_window.pop_first() {
            self.try_accept(sequence);
            if self.beyond_window.contains(&sequence) {
                return;
            }
        }
    }
}
