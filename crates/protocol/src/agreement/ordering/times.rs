//! The times at which this replica took its steps. Batching and retransmission depend on them.

use crate::agreement::liveness::local_delays::moving_average;
use crate::agreement::rules::execute::Ordering;
use pbft_message::SequenceNumber;
use std::collections::BTreeMap;
use std::time::Duration;

/// The times for the slots of the log, and for the committed batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StepTimes {
    slots: BTreeMap<SequenceNumber, SlotTimes>,
    commits: BTreeMap<SequenceNumber, Duration>,
    /// The smoothed time from accepting a proposal to committing it (R23). The primary controls it, so no deadline depends on it.
    pub commit_latency: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SlotTimes {
    /// The time at which the pre-prepare of the current view was accepted.
    pub accepted_at: Duration,
    /// The time at which enough prepares for a COMMIT had arrived in the current view (R31).
    pub preparable_at: Option<Duration>,
    /// The time of this replica's latest new proposal or vote for this slot.
    pub sent_at: Duration,
}

impl StepTimes {
    pub fn of(&self, sequence: SequenceNumber) -> SlotTimes {
        self.slots.get(&sequence).copied().unwrap_or_default()
    }

    pub fn of_mut(&mut self, sequence: SequenceNumber) -> &mut SlotTimes {
        self.slots.entry(sequence).or_default()
    }

    pub fn record_acceptance(&mut self, sequence: SequenceNumber, now: Duration) {
        let times = self.of_mut(sequence);
        times.accepted_at = now;
        times.sent_at = now;
    }

    pub fn record_commit(&mut self, sequence: SequenceNumber, now: Duration) {
        self.commits.insert(sequence, now);
    }

    pub fn record_latency(&mut self, latency: Duration) {
        self.commit_latency = moving_average(self.commit_latency, latency);
    }

    /// The time at which this replica learnt of a commit.
    pub fn committed_at(&self, sequence: SequenceNumber) -> Duration {
        self.commits.get(&sequence).copied().unwrap_or_default()
    }

    pub fn enter_view(&mut self) {
        for times in self.slots.values_mut() {
            times.preparable_at = None;
        }
    }

    /// Forgets the slots at or below h, and the commits whose certificates are gone.
    pub fn prune(&mut self, low: SequenceNumber, ordering: &Ordering) {
        self.slots = self.slots.split_off(&low.next());
        self.commits.retain(|sequence, _| ordering.committed(*sequence).is_some());
    }
}
