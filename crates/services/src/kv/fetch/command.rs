//! Evaluates a read-only command at a fixed revision, one range after another.

use super::{Budget, Counts, FirstJob, RangeJob};
use crate::kv::evaluate::{ACTION_RESULT_BYTES, Planned, plan_at};
use crate::kv::state::State;
use crate::kv::work::Work;
use crate::kv::{Action, ActionResult, Command, Range, RangeEnd, RangeResult, Response, ResponseBody};
use pbft_message::codec;
use pbft_protocol::service::FetchStep;
use std::collections::VecDeque;

/// A transaction is declined after this many steps. It could otherwise scan the whole store once for each of its ranges, while the
/// account's other fetches wait.
const MAX_TRANSACTION_STEPS: u32 = 1024;

/// The work on one response, which equals that of the command if it had been ordered at the revision.
pub(in crate::kv) struct CommandJob {
    revision: u64,
    is_transaction: bool,
    parts: VecDeque<Part>,
    results: Vec<ActionResult>,
    /// The unused part of the limit on the result's size.
    remaining: usize,
    steps: u32,
}

/// A result that is not in the response yet.
enum Part {
    Branch(ActionResult),
    Range(Box<Reading>),
}

struct Reading {
    range: Range,
    job: Job,
}

enum Job {
    KeyOrder(Box<RangeJob>),
    Sorted(Box<FirstJob>),
}

impl CommandJob {
    /// Evaluates the conditions within `work`. Returns `None` if the command must be ordered.
    pub fn new(state: &State, counts: &Counts, work: &Work, command: &Command, revision: u64, max_bytes: usize) -> Option<Self> {
        let planned = match command {
            Command::Action(action) => vec![Planned::Action(action)],
            Command::Transaction(all) => plan_at(state, work, all, revision).ok()?,
            _ => return None,
        };
        let remaining = max_bytes.checked_sub(planned.len().saturating_mul(ACTION_RESULT_BYTES))?;
        let is_transaction = matches!(command, Command::Transaction(_));
        // A remembered count saves steps, so it would decide whether a transaction is declined.
        let counts = if is_transaction { &Counts::default() } else { counts };
        let mut parts = VecDeque::new();
        for step in planned {
            parts.push_back(match step {
                Planned::Transaction { succeeded, actions } => Part::Branch(ActionResult::Transaction { succeeded, actions }),
                Planned::Action(Action::Range(range)) => Part::Range(Box::new(Reading::new(range, revision, counts)?)),
                Planned::Action(_) => return None,
            });
        }
        Some(Self { revision, is_transaction, parts, results: Vec::new(), remaining, steps: 0 })
    }

    /// Does one step, in which it reads several single keys or a part of one range. Returns `None` if the command must be ordered.
    pub fn step(&mut self, state: &State, counts: &Counts, budget: Budget) -> Option<FetchStep> {
        self.steps = self.steps.saturating_add(1);
        if self.is_transaction && self.steps > MAX_TRANSACTION_STEPS {
            return None;
        }
        let mut read = 0_usize;
        while let Some(part) = self.parts.front_mut() {
            if read >= budget.step_bytes {
                return Some(FetchStep::Unfinished);
            }
            let result = match part {
                Part::Branch(result) => result.clone(),
                Part::Range(reading) => {
                    state.check_readable(&reading.range).ok()?;
                    let Some(page) = reading.step(state, counts, Budget { page_bytes: self.remaining, ..budget }) else {
                        return Some(FetchStep::Unfinished);
                    };
                    // An ordered transaction fails instead, and an ordered sort may have room for more entries.
                    if page.is_partial && (self.is_transaction || reading.range.sort.is_some()) {
                        return None;
                    }
                    let bytes: usize = page.entries.iter().map(codec::encoded_size).sum();
                    self.remaining = self.remaining.checked_sub(bytes)?;
                    let is_single_key = reading.range.keys.end == RangeEnd::Start;
                    let cost = if is_single_key { bytes.max(Budget::MIN_READ_BYTES) } else { budget.step_bytes };
                    read = read.saturating_add(cost);
                    ActionResult::Range(page)
                }
            };
            self.results.push(result);
            self.parts.pop_front();
        }
        let body = ResponseBody::Actions(std::mem::take(&mut self.results));
        let response = Response { revision: self.revision, body }.at_revision(self.revision);
        Some(FetchStep::Page(codec::encode(&response)))
    }
}

impl Reading {
    fn new(range: &Range, revision: u64, counts: &Counts) -> Option<Self> {
        // Only some replicas may have reached a later revision.
        if range.revision > revision {
            return None;
        }
        let revision = if range.revision == 0 { revision } else { range.revision };
        let sort = range.sort.filter(|_| !range.count_only && range.keys.end != RangeEnd::Start);
        let range = Range { revision, sort, ..range.clone() };
        let job = match sort {
            None => Job::KeyOrder(Box::new(RangeJob::new(range.clone(), counts))),
            Some(sort) if range.offset == 0 => Job::Sorted(Box::new(FirstJob::new(range.clone(), sort, None))),
            Some(_) => return None,
        };
        Some(Self { range, job })
    }

    fn step(&mut self, state: &State, counts: &Counts, budget: Budget) -> Option<RangeResult> {
        match &mut self.job {
            Job::KeyOrder(job) => job.step(state, counts, budget).cloned(),
            Job::Sorted(job) => job.step(state, budget).cloned(),
        }
    }
}
