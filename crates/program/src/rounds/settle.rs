//! Ends a round: it applies the outcome or refuses the call, and draws the consequences for the next rounds.

use super::Executor;
use super::caller::Caller;
use super::outcome::{CallOutcome, Outcome};
use super::queue::Share;
use super::request::{QueuedRequest, Upcoming};
use super::round::{Decision, Effect, Round};
use super::step::{Kind, QueuedCall, Source, Step};
use super::timers::is_withdrawn;
use crate::limits::OVER_QUOTA;
use pbft_message::call::{BUSY, OUTCOMES_DIFFER, RESULT_TOO_LARGE, refusal};
use pbft_message::{Blob, codec};
use pbft_services::kv::program::{CallNote, Changes, GatewayAnswer};
use pbft_services::kv::{PlannedWrites, Timer};

/// The fate of one call of a confirmed outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It has its result, and the state has its writes.
    Settled,
    /// It is refused, although the later calls may have seen its writes.
    Refused,
    /// An earlier call has cancelled or replaced its timer.
    Withdrawn,
}

impl Executor {
    pub(super) fn settle(&mut self, round: &Round, decision: Decision) {
        let callers = Vec::from_iter(self.state.queue.requests_of(&round.shares).filter_map(|(request, _)| request.client()));
        let mut bytes = 0;
        let effect = match decision {
            Decision::Apply(outcome) => {
                bytes = outcome.len();
                self.apply(round, &outcome)
            }
            Decision::Abandon(reason) => self.abandon(round, reason, Effect::Failed),
            Decision::Reopen => Effect::Reopened,
        };
        // The round may have changed the timers that have not run.
        self.state.queue.remove_timers();
        self.state.keys.end_round(&mut self.store, round.number, round.time);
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
            Ok(Outcome::Separate(calls)) if calls.len() == round.calls() => {
                self.store.prefetch_keys(calls.iter().flat_map(|call| &call.changes).map(|(key, _)| &**key));
                self.apply_separate(round, calls)
            }
            Ok(Outcome::Shared(results, changes)) if results.len() == round.calls() => {
                self.store.prefetch_keys(changes.iter().map(|(key, _)| &**key));
                self.apply_shared(round, results, &changes)
            }
            Ok(Outcome::OverLimit(reason)) => self.abandon(round, &reason, Effect::OverLimit),
            // No correct replica reports such bytes.
            _ => self.abandon(round, OUTCOMES_DIFFER, Effect::Failed),
        }
    }

    fn apply_separate(&mut self, round: &Round, calls: impl IntoIterator<Item = CallOutcome>) -> Effect {
        let mut calls = calls.into_iter().enumerate();
        for share in &round.shares {
            for (index, outcome) in calls.by_ref().take(share.calls) {
                let fate = self.settle_call(round, share.caller, outcome);
                if fate != Fate::Settled {
                    self.advance(share.caller);
                    return Effect::Partial(index.saturating_add((fate == Fate::Refused).into()));
                }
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
        let Some(planned) = fit.then(|| self.plan(changes)).flatten() else { return Effect::OverLimit };
        self.store.commit_writes(planned, None, Some(round.time));
        self.apply_separate(round, results.into_iter().map(CallOutcome::only))
    }

    /// Refuses a round's only call. The calls of a larger round run again.
    fn abandon(&mut self, round: &Round, reason: &str, effect: Effect) -> Effect {
        if let [Share { caller, calls: 1 }] = round.shares[..] {
            self.settle_call(round, caller, CallOutcome::only(refusal(reason)));
            self.advance(caller);
        }
        effect
    }

    /// Gives a caller's next call its result. Unless it is a read, it becomes a revision, whether it is refused or not.
    fn settle_call(&mut self, round: &Round, caller: Caller, mut outcome: CallOutcome) -> Fate {
        let Some(request) = self.state.queue.begin(caller) else { return Fate::Withdrawn };
        if round.kind == Kind::Read {
            request.push(outcome.result);
            return Fate::Settled;
        }
        let fits = request.fits(std::slice::from_ref(&outcome.result));
        let next = request.upcoming();
        let Some(call) = next.step().and_then(Step::as_call).filter(|call| !is_withdrawn(&self.store, call)) else {
            return Fate::Withdrawn;
        };
        let refused = if outcome.changes.is_empty() { Fate::Settled } else { Fate::Refused };
        // The result may fit when the client sends the call again alone, so neither the feed nor its key records this attempt.
        if !fits && !next.is_alone() {
            self.give(caller, refusal(RESULT_TOO_LARGE).into());
            return refused;
        }
        let mut fate = Fate::Settled;
        let mut planned = fits.then(|| self.plan_call(call, &mut outcome.changes)).flatten();
        if planned.is_none() {
            fate = refused;
            outcome = CallOutcome::only(refusal(if fits { OVER_QUOTA } else { RESULT_TOO_LARGE }));
            planned = self.plan_call(call, &mut outcome.changes);
        }
        self.commit_call(round, caller, &next, &outcome, planned.unwrap_or_default());
        let answer = match call.source {
            Source::Gateway(key) => {
                if let Some(key) = key {
                    self.state.keys.add(&mut self.store, key, &outcome.result);
                }
                GatewayAnswer::Settled(self.store.revision(), &outcome.result).encode().into()
            }
            _ => outcome.result,
        };
        if let Source::Upgrade(_) = call.source {
            self.state.version = self.configuration.service_version();
        }
        self.give(caller, answer);
        fate
    }

    /// Plans a call's changes. A timer ends with its call, unless that sets it again.
    fn plan_call(&mut self, call: &QueuedCall, changes: &mut Changes) -> Option<PlannedWrites> {
        if let Source::Timer(name, _) = &call.source
            && changes.iter().all(|(key, _)| Timer::name_in(key) != Some(name))
        {
            changes.push((Timer::key(name).into(), None));
        }
        self.plan(changes)
    }

    /// Plans and counts changes that must then be committed, unless the state would exceed its quota.
    fn plan(&mut self, changes: &Changes) -> Option<PlannedWrites> {
        let planned = self.store.plan_writes(changes);
        let used_bytes = planned.used_bytes_after(self.state.used_bytes);
        // A state above a lowered quota may still shrink.
        if used_bytes > self.quota.max(self.state.used_bytes) {
            return None;
        }
        self.state.used_bytes = used_bytes;
        self.state.timers.follow(&mut self.store, changes);
        Some(planned)
    }

    /// Commits a call's changes together with the notes for the feed.
    fn commit_call(&mut self, round: &Round, caller: Caller, next: &Upcoming, outcome: &CallOutcome, mut planned: PlannedWrites) {
        let Some(call) = next.step().and_then(Step::as_call) else { return };
        let origin = next.client.map(|client| caller.origin(client, call.user.as_deref()));
        let note = CallNote {
            time: round.time,
            version: self.configuration.service_version(),
            account: self.account_name(caller),
            timer: call.timer(),
            operation: &call.operation,
            result: &outcome.result,
        };
        planned.add_call(origin, &note);
        for (topic, text) in &outcome.events {
            planned.add_event(round.time, topic, text);
        }
        self.store.commit_writes(planned, origin, Some(round.time));
    }

    fn give(&mut self, caller: Caller, result: Blob) {
        if let Some(request) = self.state.queue.begin(caller) {
            request.push(result);
        }
    }

    /// Takes a caller's first request to its next call, or finishes it.
    fn advance(&mut self, caller: Caller) {
        while let Some(next) = self.state.queue.begin(caller).map(|request| request.upcoming())
            && let Some(result) = self.run_unless_call(next)
        {
            self.give(caller, result.into());
        }
        if self.state.queue.begin(caller).as_deref().map(QueuedRequest::remaining) == Some(0)
            && let Some(request) = self.state.queue.pop(caller, self.state.call_time.0)
        {
            self.finished.push(request);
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
        let only_caller = round.only_caller();
        let sizing = only_caller.and_then(|caller| self.state.queue.own_sizing(caller)).unwrap_or(&mut self.state.sizing);
        match effect {
            Effect::Partial(settled) if settled < calls => sizing.shrink_to(settled),
            _ if has_failed && calls > 1 => sizing.shrink_to(calls / 2),
            _ if has_failed => sizing.shrink_to(sizing.max_calls),
            _ => sizing.follow(calls, micros, bytes, call_time),
        }
        if has_failed || micros > call_time.slow() {
            sizing.unpaid_micros = sizing.unpaid_micros.saturating_add(cost);
            if let Some(caller) = only_caller {
                let charged = sizing.clone();
                sizing.unpaid_micros = 0;
                self.state.queue.charge(caller, charged, round.time, call_time.0);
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
