//! Decides what this replica reports about the open round, and when.
//!
//! Each report costs every replica a signature check, and an outcome should enter the log once. So the replicas that were quickest
//! last time go first, and the others step in after a delay. The delays affect only the cost.

use super::own_run::OwnRun;
use crate::rounds::{Recent, Round, SMALL_OUTCOME_BYTES};
use pbft_crypto::Digest;
use pbft_message::ReplicaId;
use pbft_message::round::{Report, ReportBody};
use std::time::Duration;

/// The time for which a replica waits whether its report is needed.
const SPARE_REPORT_DELAY: Duration = Duration::from_millis(10);
/// A replica that catches up finds every round late, but sees it end within this time.
const LATE_DELAY: Duration = Duration::from_millis(50);
/// The time that each replica in turn has to supply a part, in addition to a microsecond for each byte.
const SUPPLY_TURN: Duration = Duration::from_millis(250);
/// The time after which a report that the log lacks is sent again. It doubles up to the maximum.
const FIRST_RESEND: Duration = Duration::from_secs(1);
const MAX_RESEND: Duration = Duration::from_secs(16);

/// This replica's place among the others.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub replica: ReplicaId,
    pub primary: ReplicaId,
    pub replica_count: usize,
    pub recent: &'a Recent,
}

impl Place<'_> {
    fn reports_first(self) -> bool {
        self.replica == self.primary || self.recent.confirmers.is_empty() || self.recent.confirmers.contains(&self.replica)
    }

    /// The number of replicas whose turn to supply an outcome comes earlier.
    fn supply_rank(self) -> u32 {
        let count = self.replica_count as u32;
        let first = self.recent.supplier.filter(|supplier| supplier.0 < count).unwrap_or(self.primary);
        self.replica.0.saturating_add(count).saturating_sub(first.0).checked_rem(count).unwrap_or(0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Topic {
    Late,
    Ran,
    Supply(Digest),
    Lacks,
}

/// The reports about one round.
pub(super) struct Reporter {
    pub round: u64,
    /// Whether the round's time was too old when this replica first saw it.
    pub is_late: bool,
    /// The part that the log lacks, and the time since when. At first it is the time at which the round was seen.
    missing: (Option<Digest>, Duration),
    /// The last report, and the time for repeating it.
    sent: Option<(Topic, Duration)>,
    resend_after: Duration,
    has_offered_first_part: bool,
    /// The time of the next report.
    pub due: Option<Duration>,
}

impl Reporter {
    pub const fn new(round: u64, is_late: bool, now: Duration) -> Self {
        Self {
            round,
            is_late,
            missing: (None, now),
            sent: None,
            resend_after: FIRST_RESEND,
            has_offered_first_part: false,
            due: None,
        }
    }

    pub fn poll(&mut self, now: Duration, round: &Round, run: Option<&OwnRun>, place: Place<'_>) -> Option<Report> {
        let missing = round.tally.missing_part();
        if missing != self.missing.0 {
            self.missing = (missing, now);
        }
        self.due = None;
        let (topic, earliest) = self.next_topic(round, run, place)?;
        let repeated = self.sent.filter(|(sent, _)| *sent == topic).map(|(_, again_at)| again_at);
        let due = repeated.unwrap_or(earliest);
        if now < due {
            self.due = Some(due);
            return None;
        }
        self.resend_after = if repeated.is_some() { self.resend_after.saturating_mul(2).min(MAX_RESEND) } else { FIRST_RESEND };
        let again_at = now.saturating_add(self.resend_after);
        self.sent = Some((topic, again_at));
        self.due = Some(again_at);
        Some(Report { round: self.round, body: self.body(topic, run, place)? })
    }

    /// The report that the log needs from this replica, and the earliest time for it.
    fn next_topic(&self, round: &Round, run: Option<&OwnRun>, place: Place<'_>) -> Option<(Topic, Duration)> {
        let tally = &round.tally;
        let (missing, since) = self.missing;
        let Some(run) = run else {
            return (self.is_late && !tally.late.contains(&place.replica)).then(|| (Topic::Late, since.saturating_add(LATE_DELAY)));
        };
        let Some(missing) = missing else {
            let delay = if place.reports_first() { Duration::ZERO } else { SPARE_REPORT_DELAY };
            return (!tally.runs.contains_key(&place.replica)).then(|| (Topic::Ran, run.finished_at.saturating_add(delay)));
        };
        let Some((_, part)) = run.parts.iter().find(|(digest, _)| *digest == missing) else {
            return (!tally.lacking.contains(&place.replica)).then(|| (Topic::Lacks, since.saturating_add(SUPPLY_TURN)));
        };
        let is_on_its_way = self.has_offered_first_part && run.outcome == Ok(missing);
        let rank = if is_on_its_way { place.replica_count as u32 } else { place.supply_rank() };
        let turn = SUPPLY_TURN.saturating_add(Duration::from_micros(part.bytes.len() as u64));
        Some((Topic::Supply(missing), since.saturating_add(turn.saturating_mul(rank))))
    }

    fn body(&mut self, topic: Topic, run: Option<&OwnRun>, place: Place<'_>) -> Option<ReportBody> {
        Some(match topic {
            Topic::Late => ReportBody::Late,
            Topic::Lacks => ReportBody::Lacks,
            Topic::Supply(wanted) => ReportBody::Supplies(run?.parts.iter().find(|(digest, _)| *digest == wanted)?.1.clone()),
            Topic::Ran => {
                let run = run?;
                let first = run.parts.first().map(|(_, part)| part);
                let part = first.filter(|part| part.bytes.len() <= SMALL_OUTCOME_BYTES || place.supply_rank() == 0).cloned();
                self.has_offered_first_part = part.is_some();
                ReportBody::Ran { outcome: run.outcome, micros: u64::try_from(run.time.as_micros()).unwrap_or(u64::MAX), part }
            }
        })
    }
}
