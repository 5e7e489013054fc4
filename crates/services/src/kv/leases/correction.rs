//! Brings deadlines back after the replicas' clocks ran ahead and were corrected, from store version 3 on (R25).
//!
//! A low report does not show that the clocks were set back, because a faulty primary can order an old report late. It only starts
//! a *survey*, which collects readings that replicas took after executing its first batch. Every earlier renewal was sent before
//! those readings, and the survey notes the later ones. A time to live that is counted from there keeps R25's promise.
//!
//! The clocks may instead be wrong now, and jump forward again. The lease is then overdue and gets its grace. Only a short lease's
//! grace is its whole time to live, so longer leases keep their deadlines.

use super::table::Lease;
use super::{MAX_CLOCK_LEAD, MAX_GRACE, OVERDUE, SECOND};
use crate::kv::state::State;
use pbft_message::{ClientId, Epoch, SequenceNumber};
use pbft_protocol::service::ClockReading;
use serde::{Deserialize, Serialize};

/// The smallest step of the clocks that is corrected, in microseconds. Undoing it makes any short lease overdue.
const MIN_STEP: u64 = 120 * SECOND;
const _: () = assert!(MIN_STEP > MAX_GRACE * SECOND + OVERDUE + MAX_CLOCK_LEAD);
/// The most leases that one survey corrects. Another survey follows if more are left.
const MAX_CORRECTED: usize = 20_000;

/// The part of the state's header with which the store notices and corrects a step of the clocks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct ClockCorrection {
    /// The last batch, and the time that its primary proposed.
    pub proposal: Option<(SequenceNumber, u64)>,
    survey: Option<Survey>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Survey {
    /// The batch that a replica must have executed for its reading to count.
    since: SequenceNumber,
    /// The latest sender's clock in the grants and renewals since the survey began.
    latest_sent: u64,
    /// The epoch whose replicas gave the readings.
    epoch: Epoch,
    /// The last reading of each replica.
    readings: Vec<(ClientId, u64)>,
}

impl Survey {
    /// Adds a reading. With 2f + 1 of them, returns their median, which lies between the readings of two correct replicas.
    fn add(&mut self, replica: ClientId, clock: u64, epoch: Epoch, max_faulty: usize) -> Option<u64> {
        let is_same_epoch = std::mem::replace(&mut self.epoch, epoch) == epoch;
        self.readings.retain(|(other, _)| is_same_epoch && *other != replica);
        self.readings.insert(self.readings.partition_point(|(_, other)| *other < clock), (replica, clock));
        let (_, median) = self.readings.get(max_faulty).filter(|_| self.readings.len() > max_faulty.saturating_mul(2))?;
        Some(*median)
    }
}

impl State {
    pub(in crate::kv) fn observe_clock(&mut self, reading: ClockReading) {
        let Some(ClockCorrection { proposal, survey }) = self.correction_mut() else { return };
        match reading {
            ClockReading::Proposal { sequence, clock, .. } => {
                let previous = proposal.replace((sequence, clock));
                if previous.is_some_and(|(_, last)| last > clock.saturating_add(MIN_STEP)) {
                    self.survey_if_ahead_of(clock);
                }
            }
            ClockReading::Report { replica, clock, executed, epoch, max_faulty } => {
                let Some(open) = survey.as_mut().filter(|survey| executed >= survey.since) else { return };
                let Some(median) = open.add(replica, clock, epoch, max_faulty) else { return };
                let latest_renewal = median.max(open.latest_sent);
                *survey = None;
                self.restart_leases_at(latest_renewal);
            }
            _ => {}
        }
    }

    pub(super) fn is_surveying(&self) -> bool {
        self.version_3.as_ref().is_some_and(|version_3| version_3.correction.survey.is_some())
    }

    /// Starts a survey if a lease's deadline was counted from a time far ahead of `clock`.
    pub(super) fn survey_if_ahead_of(&mut self, clock: u64) {
        if self.leases.short_started_after(clock.saturating_add(MIN_STEP)).is_some()
            && let Some(ClockCorrection { proposal: Some((since, _)), survey: survey @ None }) = self.correction_mut()
        {
            *survey = Some(Survey { since: *since, ..Survey::default() });
        }
    }

    /// Notes the sender's clock in a grant or renewal, which the readings of a survey may precede.
    pub(super) fn note_renewal(&mut self, sent: u64) {
        if let Some(ClockCorrection { survey: Some(survey), .. }) = self.correction_mut() {
            survey.latest_sent = survey.latest_sent.max(sent);
        }
    }

    /// Counts the deadlines that were counted from far after `start` again from there.
    fn restart_leases_at(&mut self, start: u64) {
        for _ in 0..MAX_CORRECTED {
            let Some((id, lease)) = self.leases.short_started_after(start.saturating_add(MIN_STEP)) else { return };
            self.leases.put(id, Lease { deadline: start.saturating_add(lease.ttl.saturating_mul(SECOND)), ..lease });
        }
    }

    fn correction_mut(&mut self) -> Option<&mut ClockCorrection> {
        self.version_3.as_mut().map(|version_3| &mut version_3.correction)
    }
}
