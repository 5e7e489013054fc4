//! A replica's record of the current primary: the sequence numbers that it must commit, and its debt (R18).

use super::debt::Debt;
use super::local_delays::moving_average;
use super::payment::Payments;
use crate::agreement::context::Context;
use crate::agreement::ordering::times::SlotTimes;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::rules::log::Slot;
use pbft_message::{Batch, SequenceNumber};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PrimaryMonitor {
    /// The time at which this replica began to vote in the view.
    pub(super) began: Duration,
    /// The time of the last heartbeat or proposal.
    pub heard_at: Duration,
    pub(super) slots: BTreeMap<SequenceNumber, AwaitedSlot>,
    pub(super) reproposed_through: SequenceNumber,
    /// No request is due before the re-proposals are.
    pub(super) reproposals_due: Duration,
    pub(super) payments: Payments,
    pub(super) debt: Debt,
    /// The time for which a client was passed over. Work for other clients does not pay it.
    pub(super) unfair_debt: Debt,
    /// The debt that half of the timeout would give.
    pub(super) trial_debt: Debt,
    /// The debt without payments and backoff. It limits the term of a primary that always has an excuse.
    pub(super) term: Debt,
    /// The debts cover the time up to here.
    pub(super) updated_at: Duration,
    /// The time at which the oldest wait was due then, and whether the debt has stood still since.
    pub(super) oldest_due: Option<Duration>,
    pub(super) is_paused: bool,
    pub(super) is_executing: bool,
    /// The time at which the longest wait was due, if the primary has passed it over unfairly.
    pub(super) passed_over_due: Option<Duration>,
    /// The time at which all overdue requests were last relayed again.
    pub(super) relayed_all_at: Duration,
    /// The smoothed time from accepting a proposal to committing it (R23). The primary controls it, so no deadline depends on it.
    pub commit_latency: Duration,
}

/// A sequence number that must commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AwaitedSlot {
    pub due: Duration,
    /// The size of its body, as announced or received.
    pub bytes: usize,
}

impl PrimaryMonitor {
    pub const fn view_age(&self, now: Duration) -> Duration {
        now.saturating_sub(self.began)
    }

    /// Whether every client that waited when the view began has had a turn. If the view ended earlier, such a client could meet the
    /// same faulty primary again.
    pub fn has_served_first_round(&self, requests: &RequestPool) -> bool {
        requests.waits().iter().all(|wait| wait.since > self.began)
    }

    /// Starts the wait for a proposal, unless it has begun. It gets time for the proposals directly below it, but none for a gap.
    pub fn await_proposal(&mut self, context: &Context, sequence: SequenceNumber, bytes: usize) {
        let below = self.slots.range(..sequence).rev().zip(1..);
        let ahead = below.take_while(|((other, _), distance)| other.plus(*distance) == sequence).count();
        let due = context.now.monotonic.saturating_add(context.time_for_slots(ahead.saturating_add(1)));
        let slot = self.slots.entry(sequence).or_insert(AwaitedSlot { due, bytes });
        // A faulty peer must not shorten the primary's time by understating a re-proposal.
        slot.bytes = slot.bytes.max(bytes);
    }

    /// Starts the wait for the last sequence number of the epoch (R22).
    pub fn await_end(&mut self, context: &Context, end: SequenceNumber, frontier: SequenceNumber) {
        let due = context.now.monotonic.saturating_add(context.time_for_slots(end.above(frontier)));
        self.slots.entry(end).or_insert(AwaitedSlot { due, bytes: 0 });
    }

    /// Handles a batch that passes the frontier.
    pub fn record_batch(&mut self, context: &Context, sequence: SequenceNumber, batch: &Batch, requests: &mut RequestPool) {
        self.payments.collect(context, batch, requests);
        if sequence > self.reproposed_through {
            self.payments.count_batch(context.now.monotonic);
        }
    }

    pub fn record_commit_latency(&mut self, context: &Context, slot: &Slot, times: SlotTimes) {
        if slot.accepted().is_some_and(|header| header.view == context.view()) && times.accepted_at >= self.began {
            // On the fast path, a distant backup gets the proposal and all votes together (R31).
            let latency = context.now.monotonic.saturating_sub(times.accepted_at).max(context.local_delays.round_trip);
            self.commit_latency = moving_average(self.commit_latency, latency);
        }
    }

    /// Leaves out a time in which this replica did not listen. It still counts towards the ceiling.
    pub fn skip(&mut self, stall: Duration, now: Duration) {
        self.updated_at = self.updated_at.saturating_add(stall).min(now);
        self.heard_at = self.heard_at.saturating_add(stall).min(now);
    }
}
