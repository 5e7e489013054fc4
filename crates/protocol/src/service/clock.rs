//! The capability of deadlines, which replicas certify with reports of their clocks (R25).

use pbft_message::{ClientId, Epoch, SequenceNumber};

/// Acts on deadlines that a faulty primary cannot advance.
pub trait Clock {
    /// The time, in microseconds since 1970, from which the service needs [`advance_clock`](Self::advance_clock).
    fn next_deadline(&self) -> Option<u64>;

    /// Reports that the clock of a correct replica has passed `clock`. `time` is the agreed time, which a faulty primary can hold
    /// back or advance, and so must not end a lease. The work per call should be bounded: more calls follow while a deadline is due.
    fn advance_clock(&mut self, clock: u64, time: u64);

    /// The reports that replicas may order. The answer may change only when the service is restored or switches its version.
    fn clock_reports(&self) -> ClockReports {
        ClockReports::Plain
    }

    /// Passes on a reading of a replica's clock. All replicas make the same calls in the same order, so they may change the state.
    fn observe_clock(&mut self, _reading: ClockReading) {}
}

/// The kind of clock reports that a version of a service takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockReports {
    /// This version has no deadlines, so replicas may not report.
    Off,
    /// A replica whose clock ran far ahead may be unable to report until its corrected clock has caught up.
    Plain,
    /// The service recovers from clocks that were set back, so replicas may replace any number of reports from a wrong clock.
    Correctable,
}

/// One replica's clock, in microseconds since 1970. Unlike the agreed time it can go back, and a faulty replica chooses it freely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClockReading {
    /// The primary's clock, before the operations of its batch run.
    Proposal {
        /// The batch's sequence number.
        sequence: SequenceNumber,
        /// The time that the primary proposed.
        clock: u64,
        /// The batch's agreed time (R3).
        agreed: u64,
    },
    /// A report of a current replica, before the call of [`Clock::advance_clock`] that it causes.
    Report {
        /// The replica's signing key.
        replica: ClientId,
        /// Its clock.
        clock: u64,
        /// The last sequence number that it had executed when it read its clock.
        executed: SequenceNumber,
        /// The current epoch.
        epoch: Epoch,
        /// The number of faulty replicas that this epoch tolerates.
        max_faulty: usize,
    },
}
