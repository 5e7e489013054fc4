//! Ends a round: it applies the outcome or refuses the call, and draws the consequences for the next rounds.

use super::outcome::{Changes, Outcome};
use super::queue::{Caller, Share};
use super::round::{Decision, Effect, Round};
use super::{Executor, run_without_program};
use crate::limits::{ENTRY_OVERHEAD_BYTES, OVER_QUOTA};
use pbft_message::call::{BUSY, OUTCOMES_DIFFER, RESULT_TOO_LARGE, refusal};
use pbft_message::{Blob, ClientId, codec};
use pbft_services::kv::EntryTotals;

impl Executor {
    pub(super) fn settle(&mut self, round: &Round, decision: Decision) {
        let callers = Vec::from_iter(self.state.queue.requests_of(&round.shares).map(|(request, _)| request.client));
        let mut bytes = 0;
        let effect = match decision {
            Decision::Apply(outcome) => {
                bytes = outcome.len();
                self.apply(round, &outcome)
            }
            Decision::Abandon(reason) => self.abandon(round, reason, Effect::Failed),
            Decision::Reopen => Effect::Reopened,
        };
        self.recent.add(round, &callers, effect, self.store.revision());
        if effect == Effect::Reopened {
            self.state.reopenings = self.state.reopenings.saturating_add(1);
        } else {
            self.state.reopenings = 0;
            self.account_for(round, effect, bytes);
        }
    }

    fn apply(&mut self, round: &Round, outcome: &[u8]) -> Effect {
        match codec::decode(outcome) {
            Ok(Outcome::Separate(calls)) if calls.len() == round.calls() => self.apply_separate(round, calls),
            Ok(Outcome::Shared(results, changes)) if results.len() == round.calls() => self.apply_shared(round, results, &changes),
            Ok(Outcome::OverLimit(reason)) => self.abandon(round, &reason, Effect::OverLimit),
            // No correct replica reports such bytes.
            _ => self.abandon(round, OUTCOMES_DIFFER, Effect::Failed),
        }
    }

    /// Makes each call's writes a revision of its client.
    fn apply_separate(&mut self, round: &Round, calls: Vec<(Blob, Changes)>) -> Effect {
        let mut calls = calls.into_iter().enumerate();
        for share in &round.shares {
            for (index, (result, changes)) in calls.by_ref().take(share.calls) {
                let Some(request) = self.state.queue.begin(share.caller) else { break };
                let client = request.client;
                let fits = request.fits(std::slice::from_ref(&result));
                if changes.is_empty() || (fits && self.commit(&changes, Some(client), round.time)) {
                    self.give(share.caller, result);
                    continue;
                }
                self.give(share.caller, refusal(if fits { OVER_QUOTA } else { RESULT_TOO_LARGE }).into());
                self.advance(share.caller);
                return Effect::Partial(index.saturating_add(1));
            }
            self.advance(share.caller);
        }
        Effect::Whole
    }

    /// Makes the writes of all calls one revision without an author, unless any call passes a limit.
    fn apply_shared(&mut self, round: &Round, results: Vec<Blob>, changes: &Changes) -> Effect {
        let mut unchecked = results.as_slice();
        let fit = self
            .state
            .queue
            .requests_of(&round.shares)
            .all(|(request, calls)| unchecked.split_off(..calls).is_some_and(|results| request.fits(results)));
        if !fit || !self.commit(changes, None, round.time) {
            return Effect::OverLimit;
        }
        let mut results = results.into_iter();
        for share in &round.shares {
            for result in results.by_ref().take(share.calls) {
                self.give(share.caller, result);
            }
            self.advance(share.caller);
        }
        Effect::Whole
    }

    /// Writes a revision, unless the state would exceed its quota.
    fn commit(&mut self, changes: &Changes, author: Option<ClientId>, time: u64) -> bool {
        let planned = self.store.plan_writes(changes);
        let size = |entries: EntryTotals| entries.count.saturating_mul(ENTRY_OVERHEAD_BYTES).saturating_add(entries.bytes);
        let used_bytes = self.state.used_bytes.saturating_add(size(planned.added)).saturating_sub(size(planned.removed));
        // A state above a lowered quota may still shrink.
        if used_bytes > self.quota.max(self.state.used_bytes) {
            return false;
        }
        self.state.used_bytes = used_bytes;
        self.store.commit_writes(planned, author, Some(time));
        true
    }

    /// Refuses a round's only call. The calls of a larger round run again.
    fn abandon(&mut self, round: &Round, reason: &str, effect: Effect) -> Effect {
        if let [Share { caller, calls: 1 }] = round.shares[..] {
            self.give(caller, refusal(reason).into());
            self.advance(caller);
        }
        effect
    }

    fn give(&mut self, caller: Caller, result: Blob) {
        if let Some(request) = self.state.queue.begin(caller) {
            request.push(result);
        }
    }

    /// Takes a caller's first request to its next call, or finishes it.
    fn advance(&mut self, caller: Caller) {
        let Some(request) = self.state.queue.begin(caller) else { return };
        let client = request.client;
        request
            .run_until_call(|operation, room| run_without_program(&mut self.store, &self.batch.context(client, room), operation));
        if request.remaining() == 0
            && let Some(request) = self.state.queue.pop(caller, self.state.call_time.0)
        {
            self.finished.push(request.finish());
        }
    }

    /// Sizes the next round, and charges the caller that has made this one slow or fail.
    fn account_for(&mut self, round: &Round, effect: Effect, bytes: usize) {
        let call_time = self.state.call_time;
        let calls = round.calls();
        let micros = round.micros(self.configuration.amended());
        // Even a quick failure costs the others a pass through agreement, and perhaps a restart of the program.
        let cost = micros.max(call_time.slow());
        let has_failed = matches!(effect, Effect::OverLimit | Effect::Failed);
        let sizing = &mut self.state.sizing;
        match effect {
            Effect::Partial(settled) if settled < calls => sizing.shrink_to(settled),
            _ if has_failed && calls > 1 => sizing.shrink_to(calls / 2),
            _ if has_failed => sizing.shrink_to(sizing.max_calls),
            _ => sizing.follow(calls, micros, bytes, call_time),
        }
        if has_failed || micros > call_time.slow() {
            sizing.unpaid_micros = sizing.unpaid_micros.saturating_add(cost);
            if let [first, others @ ..] = &round.shares[..]
                && others.iter().all(|share| share.caller == first.caller)
            {
                self.state.queue.charge(first.caller, std::mem::take(&mut sizing.unpaid_micros), round.time, call_time.0);
            }
        }
        self.limit_begun_request(round, cost);
    }

    /// Refuses the rest of a request that has kept other callers waiting for as long as one call may.
    fn limit_begun_request(&mut self, round: &Round, cost: u64) {
        let Some(caller) = self.state.queue.begun().filter(|_| round.shares.len() == 1) else { return };
        let others_wait = self.state.queue.others_wait(caller);
        let Some(request) = self.state.queue.begin(caller) else { return };
        request.held_micros = request.held_micros.saturating_add(cost);
        if others_wait && request.held_micros >= self.state.call_time.0 {
            request.refuse_rest(BUSY);
            self.advance(caller);
        }
    }
}
