//! Brings deadlines back after the replicas' clocks ran ahead and were corrected, from store version 3 on (R25).
//!
//! A low report does not show that the clocks were set back, because a faulty primary can order an old report late. It only starts
//! a *survey*, which collects readings that replicas took after executing its first batch. Every earlier renewal was sent before
//! those readings, and the survey notes the later ones. A time to live that is counted from there keeps R25's promise.
//!
//! The clocks may instead be wrong now, and jump forward again. The lease is then overdue and gets its grace. Only a short lease's
//! grace is its whole time to live, so longer leases keep their deadlines.

use super::clock::{ClockCorrection, MAX_CLOCK_LEAD, MAX_GRACE, OVERDUE, SECOND, Survey};
use super::table::Lease;
use crate::kv::state::State;
use pbft_protocol::service::ClockReading;

/// The smallest step of the clocks that is corrected, in microseconds. Undoing it makes any short lease overdue.
const MIN_STEP: u64 = 120 * SECOND;
const _: () = assert!(MIN_STEP > MAX_GRACE * SECOND + OVERDUE + MAX_CLOCK_LEAD);
/// The most leases that one survey corrects. Another survey follows if more are left.
const MAX_CORRECTED: usize = 20_000;

impl State {
    pub(in crate::kv) fn observe_clock(&mut self, reading: ClockReading) {
        if !self.rules().corrects_clock {
            return;
        }
        let ClockCorrection { proposal, survey } = &mut self.correction;
        match reading {
            ClockReading::Proposal { sequence, clock, .. } => {
                // A successor cluster counts its batches from the start again, and would never reach an inherited survey's.
                survey.take_if(|survey| survey.since > sequence);
                let previous = proposal.replace((sequence, clock));
                if previous.is_some_and(|(_, last)| last > clock.saturating_add(MIN_STEP)) {
                    self.survey_if_ahead_of(clock);
                }
            }
            ClockReading::Report { replica, clock, executed, epoch, max_faulty } => {
                let Some(open) = survey.as_mut().filter(|survey| executed >= survey.since) else { return };
                open.add(replica, clock, epoch);
                let clocks = || open.readings.iter().map(|(_, clock)| *clock);
                let (low, high) = (clocks().nth(max_faulty.saturating_mul(2)), clocks().nth_back(max_faulty));
                let latest_sent = open.latest_sent;
                self.conclude_survey(low, high, latest_sent);
            }
            _ => {}
        }
    }

    /// Ends the survey once its readings decide it. `low` is the (2f+1)-th lowest and `high` the (f+1)-th highest, if there are that
    /// many. A correction takes f + 1 correct replicas, so that liars cannot bring one about with the help of one slow clock.
    fn conclude_survey(&mut self, low: Option<u64>, high: Option<u64>, latest_sent: u64) {
        if let Some(low) = low.filter(|low| self.has_lease_far_ahead_of(*low)) {
            self.restart_leases_at(low.max(latest_sent));
        } else if high.is_none_or(|high| self.has_lease_far_ahead_of(high)) {
            return;
        }
        self.correction.survey = None;
    }

    fn has_lease_far_ahead_of(&self, clock: u64) -> bool {
        self.leases.short_started_after(clock.saturating_add(MIN_STEP)).is_some()
    }

    pub(super) fn is_surveying(&self) -> bool {
        self.correction.survey.is_some()
    }

    /// Starts a survey if a lease's deadline was counted from a time far ahead of `clock`.
    pub(super) fn survey_if_ahead_of(&mut self, clock: u64) {
        if self.has_lease_far_ahead_of(clock)
            && let ClockCorrection { proposal: Some((since, _)), survey: survey @ None } = &mut self.correction
        {
            *survey = Some(Survey { since: *since, ..Survey::default() });
        }
    }

    /// Notes the sender's clock in a grant or renewal, which the readings of a survey may precede.
    pub(super) fn note_renewal(&mut self, sent: u64) {
        if let Some(survey) = &mut self.correction.survey {
            survey.latest_sent = survey.latest_sent.max(sent);
        }
    }

    /// Counts the deadlines that were counted from far after `start` again from there.
    fn restart_leases_at(&mut self, start: u64) {
        for _ in 0..MAX_CORRECTED {
            let Some((id, lease)) = self.leases.short_started_after(start.saturating_add(MIN_STEP)) else { return };
            let deadline = start.saturating_add(lease.ttl.saturating_mul(SECOND));
            self.leases.put(id, Lease { deadline, had_grace: false, ..lease });
        }
    }
}
