//! The time that committed work pays towards the primary's debt (R18).
//!
//! A correct primary serves clients in turn. Work that jumps the queue pays nothing, so serving one client cannot hide that
//! another waits.

use super::timeout::BATCHES_AHEAD;
use crate::agreement::context::Context;
use crate::agreement::requests::pool::{BATCH_HEADER_BYTES, RequestPool};
use crate::agreement::requests::waits::Wait;
use crate::agreement::timers::{fraction, multiple};
use pbft_message::{Batch, ClientId};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// This many operations pay one timeout.
const OPERATIONS_PER_TIMEOUT: u32 = 512;
/// The most operations that one request counts for.
const MAX_OPERATIONS: usize = 64;
/// With a lower `limits.batch_requests`, each operation counts for more, because it takes more of an agreement.
const USUAL_BATCH_REQUESTS: usize = 1024;
/// The most requests that one client gets in a round: its turn, and another if the round spans two batches.
const MAX_TURNS: u8 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Payments {
    /// The payments since the debt was last updated.
    pub(super) unsettled: Duration,
    /// Whether the latest batch had a request that paid nothing.
    pub(super) was_unfair: bool,
    /// The times at which the latest batches passed the frontier, oldest first.
    recent_batches: VecDeque<Duration>,
    /// The wait that is being passed over, and the number of requests that each client has had ahead of it.
    passed_over: Option<Wait>,
    turns: BTreeMap<ClientId, u8>,
    most_turns: u8,
}

impl Payments {
    /// Marks the requests of the batch at the frontier as ordered, and collects what they pay.
    pub fn collect(&mut self, context: &Context, batch: &Batch, requests: &mut RequestPool) {
        let now = context.now.monotonic;
        let weight = USUAL_BATCH_REQUESTS.div_ceil(context.config.limits.batch_requests.max(1));
        let first_ahead = self.recent_batches.front().filter(|_| self.recent_batches.len() == BATCHES_AHEAD);
        // The pipeline may have been full when a later request reached the primary.
        let due_before = first_ahead.map_or(Duration::ZERO, |at| at.saturating_sub(context.tolerance()));
        let mut operations: usize = 0;
        let mut bytes: usize = 0;
        self.was_unfair = false;
        // A correct primary lets each other client overtake a request that does not fit (R24).
        if may_have_lacked_room(context, batch) {
            self.passed_over = None;
        }
        for request in batch.requests() {
            let longest = requests.waits().longest().filter(|wait| wait.relayed_by < due_before);
            let is_new = requests.mark_ordered(request, now);
            let is_fair = match longest {
                None => true,
                Some(_) if !is_new => false,
                Some(wait) if wait.is_ended_by(request.client, request.timestamp) => {
                    self.passed_over = None;
                    true
                }
                Some(wait) => self.count_turn(wait, request.client) <= MAX_TURNS,
            };
            if !is_fair {
                self.was_unfair = true;
                continue;
            }
            bytes = bytes.saturating_add(request.size());
            if is_new {
                operations = operations.saturating_add(request.operations.len().saturating_mul(weight).min(MAX_OPERATIONS));
            }
        }
        let for_each = multiple(fraction(context.timeout(), OPERATIONS_PER_TIMEOUT), context.size_factor());
        let for_operations = multiple(for_each, operations);
        self.unsettled = self.unsettled.saturating_add(for_operations).saturating_add(context.time_for_bytes(bytes));
    }

    /// The longest wait, if some client has had too many requests ahead of it.
    pub fn wronged(&self, requests: &RequestPool) -> Option<Wait> {
        self.passed_over.filter(|wait| self.most_turns > MAX_TURNS && requests.waits().longest() == Some(*wait))
    }

    /// Counts a batch that the primary has filled itself, unlike a re-proposal.
    pub fn count_batch(&mut self, now: Duration) {
        if self.recent_batches.len() == BATCHES_AHEAD {
            self.recent_batches.pop_front();
        }
        self.recent_batches.push_back(now);
    }

    /// Returns the number of requests that `client` has now had ahead of the wait.
    fn count_turn(&mut self, wait: Wait, client: ClientId) -> u8 {
        if self.passed_over.replace(wait) != Some(wait) {
            self.turns.clear();
            self.most_turns = 0;
        }
        let turns = self.turns.entry(client).or_default();
        *turns = turns.saturating_add(1);
        self.most_turns = self.most_turns.max(*turns);
        *turns
    }
}

/// The primary may hold a larger request of a waiting client than the backups do, so only the largest size is safe to assume.
fn may_have_lacked_room(context: &Context, batch: &Batch) -> bool {
    let parameters = &context.parameters();
    let used = batch.bytes().len().saturating_add(BATCH_HEADER_BYTES);
    used.saturating_add(parameters.max_request_bytes) > parameters.max_batch_bytes
}
