//! The record of how recent batches were committed, from which a replica decides whether to try the fast path (R31).
//!
//! Trying has two costs: the primary's PREPARE, and the wait for the last vote. A replica pays each only while it has usually helped,
//! so a cluster with a dead or distant replica runs the three phases and nothing more. Safety never depends on these decisions.
//!
//! The fast path reuses the certificate types of the three phases, so it needs no further encoding of stored data.

use super::times::SlotTimes;
use super::waiting::Tally;
use crate::agreement::context::Context;
use crate::agreement::timers::fraction;
use pbft_message::{CommitCertificate, FastPathReport, NULL_DIGEST, ReplicaId, SequenceNumber};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A prepare that is at most this late always counts as timely.
const MIN_SPREAD: Duration = Duration::from_millis(2);
/// The longest wait is the base timeout divided by this. A liar that causes waits must not make the primary look slow (R18).
const MAX_WAIT_DIVISOR: u32 = 20;

/// The time for which the remaining prepares are expected, once a replica could send COMMIT.
fn spread(context: &Context) -> Duration {
    context.local_delays.vote_spread().max(MIN_SPREAD)
}

/// The outcomes of recent batches, and the COMMITs that are being delayed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FastPath {
    fast: History,
    ordinary: History,
    /// The fast commits that came within the [`spread`].
    timely: History,
    /// The batches that were committed before the prepares of all backups had arrived.
    incomplete: History,
    /// For each replica, the batches that were committed before its prepare had arrived.
    late: BTreeMap<ReplicaId, History>,
    /// The time at which each delayed COMMIT is due.
    deadlines: BTreeMap<SequenceNumber, Duration>,
}

/// The batches that had some outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct History {
    /// One bit for each of the last 64 batches. The newest is the lowest.
    recent: u64,
    total: u64,
}

impl History {
    fn push(&mut self, has_outcome: bool) {
        self.recent = self.recent << 1 | u64::from(has_outcome);
        self.total = self.total.saturating_add(has_outcome.into());
    }

    /// Whether most of the last eight batches had the outcome.
    const fn is_usual(self) -> bool {
        (self.recent & 0xFF).count_ones() > 4
    }
}

impl FastPath {
    /// Whether this replica should send PREPARE. The primary's serves only the fast path.
    pub fn is_prepare_useful(&self, context: &Context) -> bool {
        !context.is_primary() || self.is_within_reach()
    }

    /// Whether the primary's PREPARE is likely to complete a fast certificate.
    const fn is_within_reach(&self) -> bool {
        !self.incomplete.is_usual()
    }

    /// Starts or continues the wait for the last prepares, which begins at `since`. Returns false if it is over or unlikely to help.
    pub fn wait(&mut self, context: &Context, sequence: SequenceNumber, since: Duration) -> bool {
        let longest = fraction(context.config.timing.base_timeout, MAX_WAIT_DIVISOR);
        let deadline = since.saturating_add(spread(context).min(longest));
        let waits = self.timely.is_usual() && context.now.monotonic < deadline;
        if waits {
            self.deadlines.insert(sequence, deadline);
        }
        waits
    }

    pub fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.values().min().copied()
    }

    pub fn take_expired(&mut self, now: Duration) -> Vec<SequenceNumber> {
        self.deadlines.extract_if(.., |_, deadline| *deadline <= now).map(|(sequence, _)| sequence).collect()
    }

    /// Records how a slot's batch was committed. Null requests come in bursts, and say little about the batches of clients.
    pub fn record(&mut self, context: &Context, tally: Tally<'_>, times: SlotTimes, certificate: &CommitCertificate) {
        self.deadlines.remove(&certificate.sequence);
        let members = context.members();
        let Some(header) = tally.slot.accepted().filter(|header| header.view == certificate.view) else { return };
        if !context.has_fast_path() || certificate.digest == NULL_DIGEST {
            return;
        }
        let (is_fast, voters) = (certificate.is_fast(members), tally.prepare_senders().collect::<BTreeSet<_>>());
        let is_missing = |replica: ReplicaId| !is_fast && !voters.contains(&replica);
        let is_incomplete = members.replica_ids().any(|replica| replica != header.replica && is_missing(replica));
        let waited = times.preparable_at.map_or(Duration::ZERO, |since| context.now.monotonic.saturating_sub(since));
        self.fast.push(is_fast);
        self.ordinary.push(!is_fast);
        self.timely.push(is_fast && waited <= spread(context));
        // A primary that saves its vote because a backup's is missing is not the cause.
        let is_primary_excused = is_incomplete || !self.is_within_reach();
        self.incomplete.push(is_incomplete);
        for replica in members.replica_ids() {
            self.late.entry(replica).or_default().push(is_missing(replica) && !(replica == header.replica && is_primary_excused));
        }
    }

    /// The outcomes of the last 64 batches.
    pub fn recent(&self) -> FastPathReport {
        self.report(|history| history.recent.count_ones().into())
    }

    pub fn totals(&self) -> FastPathReport {
        self.report(|history| history.total)
    }

    fn report(&self, count: fn(History) -> u64) -> FastPathReport {
        let late = self.late.iter().map(|(replica, history)| (*replica, count(*history))).collect();
        FastPathReport { fast: count(self.fast), ordinary: count(self.ordinary), late }
    }
}
