//! The large proposals of the current view, and the waiting time that they excuse.

use pbft_message::SequenceNumber;
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of large proposals that can excuse one wait: the default pipeline, and the batch behind it.
const EXCUSED_FLIGHTS: usize = 5;

/// Maximum proposals remembered. A newer one excuses nothing until older ones are forgotten.
const MAX_FLIGHTS: usize = 256;

/// The large proposals that are in flight, or were while a watched request waited.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Flights(BTreeMap<SequenceNumber, Flight>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Flight {
    /// The time at which it was announced or accepted.
    began: Duration,
    /// Its transmission time at the minimum bandwidth.
    allowed: Duration,
    /// The time at which it and all earlier batches were committed.
    ended: Option<Duration>,
}

impl Flights {
    /// Records a proposal, unless one is known for `sequence`.
    pub fn begin(&mut self, sequence: SequenceNumber, now: Duration, allowed: Duration) {
        if self.0.len() < MAX_FLIGHTS {
            self.0.entry(sequence).or_insert(Flight { began: now, allowed, ended: None });
        }
    }

    /// Records an announced proposal. Announcements arrive in order; ever lower ones would each gain a fresh transmission time.
    pub(super) fn announce(&mut self, sequence: SequenceNumber, now: Duration, allowed: Duration) {
        if self.0.last_key_value().is_none_or(|(last, _)| *last < sequence) {
            self.begin(sequence, now, allowed);
        }
    }

    /// Replaces the time that an announcement claimed with the time for the body that has arrived.
    pub fn correct(&mut self, sequence: SequenceNumber, allowed: Duration) {
        self.0.entry(sequence).and_modify(|flight| flight.allowed = allowed);
    }

    /// Ends the proposals up to `frontier`, and forgets those that ended before the oldest wait began.
    pub fn advance(&mut self, frontier: SequenceNumber, now: Duration, oldest_wait: Duration) {
        self.0.range_mut(..=frontier).for_each(|(_, flight)| _ = flight.ended.get_or_insert(now));
        self.0.retain(|_, flight| flight.ended.is_none_or(|ended| ended > oldest_wait));
    }

    /// The time after `since` that the first large proposals took, or may still take. Each counts for at most its transmission
    /// time, and none counts while an earlier one is overdue. So a primary that trickles or only announces is still replaced.
    pub fn excused(&self, since: Duration, now: Duration) -> Duration {
        let (mut excused, mut free_at) = (Duration::ZERO, since);
        for flight in self.0.values().filter(|flight| flight.ended.is_none_or(|ended| ended > since)).take(EXCUSED_FLIGHTS) {
            let start = free_at.max(flight.began);
            let due = start.saturating_add(flight.allowed);
            free_at = flight.ended.map_or(due, |ended| ended.clamp(start, due));
            excused = excused.saturating_add(free_at.saturating_sub(start));
            if flight.ended.is_none() && due <= now {
                break;
            }
        }
        excused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Ten proposals announced at time zero, each allowed ten seconds.
    fn announced() -> Flights {
        let mut flights = Flights::default();
        (1..=10).for_each(|sequence| flights.begin(SequenceNumber(sequence), Duration::ZERO, 10 * SECOND));
        flights
    }

    #[test]
    fn r24_five_proposals_excuse_a_wait_until_one_is_overdue() {
        assert_eq!(announced().excused(Duration::ZERO, 9 * SECOND), 50 * SECOND);
        assert_eq!(announced().excused(Duration::ZERO, 10 * SECOND), 10 * SECOND);
    }

    #[test]
    fn r24_a_proposal_excuses_only_the_time_that_it_took_during_the_wait() {
        let mut flights = announced();
        flights.advance(SequenceNumber(1), 3 * SECOND, Duration::ZERO);
        flights.advance(SequenceNumber(10), 4 * SECOND, Duration::ZERO);
        assert_eq!(flights.excused(SECOND, 60 * SECOND), 3 * SECOND);
        assert_eq!(flights.excused(4 * SECOND, 60 * SECOND), Duration::ZERO);
        flights.advance(SequenceNumber(10), 5 * SECOND, 4 * SECOND);
        assert_eq!(flights, Flights::default());
    }
}
