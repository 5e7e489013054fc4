//! The model of the time at which each lease ends, with its grace and its correction after wrong clocks (R25).
//!
//! All times are in microseconds, except for a time to live, which is in seconds.

use crate::checks::situation::{Situation, Situations};
use pbft_message::{ClientId, Epoch, SequenceNumber};
use pbft_protocol::service::ClockReading;
use pbft_services::kv::LeaseId;
use std::collections::BTreeMap;

pub const SECOND: u64 = 1_000_000;
/// The furthest that a sender's clock may be ahead.
const MAX_CLOCK_LEAD: u64 = 30 * SECOND;
/// The longest grace, and the longest time to live of a lease that a survey corrects.
const MAX_GRACE: u64 = 60;
/// A survey corrects only a larger step of the clocks than this.
const MIN_STEP: u64 = 120 * SECOND;

#[derive(Default)]
pub struct Deadlines {
    terms: BTreeMap<LeaseId, Term>,
    /// The time of the current batch: the proposed one, or in version 2 the agreed one.
    pub batch_time: u64,
    /// Whether a short time between two reports is no outage, as from version 4 on.
    pub ignores_short_gaps: bool,
    /// The current batch, from version 3 on.
    batch: Option<SequenceNumber>,
    certified: u64,
    /// The certified clock when a stamp was refused, until that clock has moved.
    doubted: Option<u64>,
    survey: Option<Survey>,
    situations: Situations,
}

struct Term {
    ttl: u64,
    deadline: u64,
    had_grace: bool,
}

impl Term {
    const fn new(start: u64, ttl: u64) -> Self {
        Self { ttl, deadline: start + ttl * SECOND, had_grace: false }
    }

    const fn needs_correction(&self, clock: u64) -> bool {
        self.ttl <= MAX_GRACE && self.deadline - self.ttl * SECOND > clock + MIN_STEP
    }
}

#[derive(Default)]
struct Survey {
    first_batch: SequenceNumber,
    latest_stamp: u64,
    readings: BTreeMap<Epoch, BTreeMap<ClientId, u64>>,
}

impl Deadlines {
    pub fn new(situations: Situations) -> Self {
        Self { situations, ..Self::default() }
    }

    fn now(&self) -> u64 {
        self.batch_time.max(self.certified)
    }

    /// Starts a batch of store version 3 or later.
    pub fn begin_proposal(&mut self, sequence: SequenceNumber, proposed: u64) {
        let went_back = self.batch.is_some() && self.batch_time > proposed + MIN_STEP;
        self.batch = Some(sequence);
        self.batch_time = proposed;
        if went_back {
            self.consider_survey(proposed);
        }
    }

    /// Follows the stamp of a grant or renewal that is otherwise valid, and returns whether it is accepted.
    pub fn accept_stamp(&mut self, sent: u64) -> bool {
        if sent > self.now() + MAX_CLOCK_LEAD {
            self.situations.reach(Situation::StampRefused);
            self.doubted.get_or_insert(self.certified);
            return false;
        }
        if let Some(survey) = &mut self.survey {
            survey.latest_stamp = survey.latest_stamp.max(sent);
        }
        true
    }

    /// Follows a grant or renewal.
    pub fn start(&mut self, id: LeaseId, ttl: u64, sent: u64) {
        let term = Term::new(self.now().max(sent), ttl);
        match self.terms.get(&id) {
            Some(old) if !old.had_grace && old.deadline > term.deadline => self.situations.reach(Situation::RenewalOutOfTurn),
            _ => _ = self.terms.insert(id, term),
        }
    }

    pub fn end(&mut self, id: LeaseId) {
        self.terms.remove(&id);
    }

    pub fn of(&self, id: LeaseId) -> u64 {
        self.terms[&id].deadline
    }

    pub fn seconds_left(&self, id: LeaseId) -> u64 {
        let term = &self.terms[&id];
        term.ttl.min(term.deadline.saturating_sub(self.now()) / SECOND)
    }

    /// The time from which the replicas must report their clocks.
    pub fn next_report(&self) -> Option<u64> {
        if self.doubted.is_some() || self.survey.is_some() {
            return Some(0);
        }
        self.terms.values().map(|term| term.deadline).min()
    }

    /// Sets the certified clock, and returns the leases that expire, by deadline.
    pub fn advance(&mut self, certified: u64) -> Vec<LeaseId> {
        let last = std::mem::replace(&mut self.certified, certified);
        self.doubted.take_if(|doubted| doubted.abs_diff(certified) > SECOND);
        self.consider_survey(certified);
        let now = self.now();
        let mut expired = Vec::new();
        for (id, term) in self.terms.iter_mut().filter(|(_, term)| term.deadline <= certified) {
            let could_renew =
                self.ignores_short_gaps && last < term.deadline && (now - last) * 3 <= term.ttl.min(MAX_GRACE) * SECOND;
            if term.had_grace || could_renew || now - term.deadline <= SECOND {
                expired.push(*id);
            } else {
                self.situations.reach(Situation::LeaseGrace);
                term.deadline = now + term.ttl.min(MAX_GRACE) * SECOND;
                term.had_grace = true;
            }
        }
        expired.sort_by_key(|id| self.of(*id));
        self.terms.retain(|id, _| !expired.contains(id));
        expired
    }

    fn consider_survey(&mut self, clock: u64) {
        let Some(first_batch) = self.batch else { return };
        if self.terms.values().any(|term| term.needs_correction(clock)) {
            self.survey.get_or_insert(Survey { first_batch, ..Survey::default() });
        }
    }

    /// Counts a report towards the survey, if one is open.
    pub fn observe(&mut self, report: ClockReading) {
        let ClockReading::Report { replica, clock, executed, epoch, max_faulty } = report else { return };
        let Some(survey) = self.survey.as_mut().filter(|survey| executed >= survey.first_batch) else { return };
        let readings = survey.readings.entry(epoch).or_default();
        readings.insert(replica, clock);
        let is_low = |clock: &u64| self.terms.values().any(|term| term.needs_correction(*clock));
        let mut low: Vec<u64> = readings.values().copied().filter(is_low).collect();
        low.sort_unstable();
        if let Some(highest) = low.get(2 * max_faulty) {
            let start = survey.latest_stamp.max(*highest);
            for term in self.terms.values_mut().filter(|term| term.needs_correction(start)) {
                self.situations.reach(Situation::DeadlineCorrected);
                *term = Term::new(start, term.ttl);
            }
            self.survey = None;
        } else if readings.len() - low.len() > max_faulty {
            self.survey = None;
        }
    }
}
