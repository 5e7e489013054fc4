//! Deadlines that grow with the bytes in transit (R10, R24).

use super::OFFERED_REQUEST_BYTES;
use crate::Bandwidth;
use crate::agreement::reason::Reason;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_message::{LARGE_BODY_BYTES, SequenceNumber};
use std::time::Duration;

impl Replica {
    /// Sets the bandwidth from which deadlines and retransmission delays are computed. The default is [`Bandwidth::LAN`].
    pub fn set_min_bandwidth(&mut self, bandwidth: Bandwidth) {
        self.bandwidth = bandwidth;
    }

    pub(crate) fn transmission_time(&self, bytes: usize) -> Duration {
        self.bandwidth.transmission_time(bytes)
    }

    /// The time that a peer has to deliver `bytes`: a quarter of the base timeout for the round trip, and their transmission time.
    pub(super) fn delivery_time(&self, bytes: usize) -> Duration {
        self.config.timing.base_timeout.checked_div(4).unwrap_or_default().saturating_add(self.transmission_time(bytes))
    }

    /// The time at which the oldest watched request, or the padding to the end of the epoch (R22), is late.
    pub(crate) fn request_deadline(&self) -> Option<Duration> {
        let padding = self.ending_since().map(|since| self.deadline_for_wait(since));
        self.oldest_request_deadline().into_iter().chain(padding).min()
    }

    fn oldest_request_deadline(&self) -> Option<Duration> {
        let (since, bytes) = self.requests.oldest_watched()?;
        Some(self.deadline_for_wait(since).saturating_add(self.relay_time(bytes)))
    }

    fn deadline_for_wait(&self, since: Duration) -> Duration {
        since.saturating_add(self.timeout()).saturating_add(self.flights.excused(since, self.now.monotonic))
    }

    /// The time that the primary may need to pull a request. Each faulty peer can offer it first and not deliver; the primary
    /// then waits for the next reminder.
    pub(crate) fn relay_time(&self, bytes: usize) -> Duration {
        if bytes < OFFERED_REQUEST_BYTES {
            return Duration::ZERO;
        }
        let delivery = self.delivery_time(bytes);
        let wasted_turn = delivery.saturating_add(self.timeout().checked_div(2).unwrap_or_default());
        wasted_turn.saturating_mul(u32::try_from(self.genesis().max_faulty()).unwrap_or(u32::MAX)).saturating_add(delivery)
    }

    /// Suspects the primary for uncommitted re-proposals, unless their bodies may still be in transit.
    pub(crate) fn on_reproposal_timeout(&mut self) {
        let deadline = self.deadline_for_wait(self.monitor.began);
        if deadline > self.now.monotonic && !self.flights.excused(self.monitor.began, self.now.monotonic).is_zero() {
            return self.timers.set(Timer::Reproposed, deadline);
        }
        self.on_primary_late(Reason::LateReproposal);
    }

    /// Records an accepted proposal of `bytes`, which other backups may still be receiving.
    pub(crate) fn track_accepted(&mut self, sequence: SequenceNumber, bytes: usize) {
        let allowed = self.transmission_time(bytes);
        if bytes >= LARGE_BODY_BYTES && sequence > self.ordering.frontier {
            self.flights.begin(sequence, self.now.monotonic, allowed);
        }
        self.flights.correct(sequence, allowed);
    }

    /// Runs at every poll: ends the flights of committed proposals.
    pub(crate) fn track_committed(&mut self) {
        let now = self.now.monotonic;
        let reproposed = (!self.view_changes.outstanding.is_empty()).then_some(self.monitor.began);
        let oldest_wait = reproposed.or(self.requests.watched_since()).unwrap_or(now);
        self.flights.advance(self.ordering.frontier, now, oldest_wait);
    }
}
