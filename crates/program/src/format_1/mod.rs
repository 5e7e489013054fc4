//! Runs the calls of a cluster whose state still has format 1, exactly as release 0.1.5 does: the executor waits for the program.
//!
//! It exists only so that such a cluster can upgrade one replica at a time, and then migrate to rounds (R40).

mod queue;
mod session;
mod state;

pub(crate) use state::State;

use crate::environment::Environment;
use crate::limits::{OVER_QUOTA, encode_result, passed_limit};
use crate::lines::{Done, Writes};
use crate::worker::Launcher;
use pbft_chunkmap::Error as StorageError;
use pbft_message::call::{NOT_UTF8, RESULT_TOO_LARGE, as_read_only, refusal};
use pbft_message::{Blobs, ClientId, Configuration, DEFAULT_QUOTA_BYTES, ServiceParameters};
use pbft_protocol::service::{Context, GroupedRequest, Groups, Readout, Reads};
use queue::{Kind, Queued, Results, split_message};
use session::{Fault, Session};
use std::cell::{OnceCell, RefCell};
use std::sync::Arc;

/// Gives calls to the program, and applies the outcomes that are within the limits. It is of no use after a [failure](Self::failure).
pub(crate) struct Adapter {
    /// In a cell, because an unordered read needs the program but only borrows the service.
    session: RefCell<Session>,
    pub state: State,
    limits: ServiceParameters,
    pub quota: u64,
    failure: OnceCell<StorageError>,
}

/// The outcome of one message, within all limits.
struct Outcome {
    results: Vec<Vec<u8>>,
    writes: Writes,
}

enum Verdict {
    Accept(Outcome),
    /// The outcome passes a limit. A single call gets this refusal.
    Discard(&'static str),
}

impl Adapter {
    pub fn new(launcher: Arc<dyn Launcher>, limits: &ServiceParameters, state: State) -> Self {
        let session = RefCell::new(Session::new(launcher));
        Self { session, state, limits: limits.clone(), quota: DEFAULT_QUOTA_BYTES, failure: OnceCell::new() }
    }

    pub fn configure(&mut self, configuration: &Configuration) {
        let session = self.session.get_mut();
        session.environment = Environment::of_protocol(configuration.protocol_version());
        session.version = configuration.service_version();
    }

    pub fn replace_state(&mut self, state: State) {
        self.session.get_mut().must_forget = true;
        self.state = state;
    }

    /// The first failure. An idle replica also asks for it regularly, and so learns that its program has ended.
    pub fn failure(&self) -> Option<StorageError> {
        let running = self.session.borrow_mut().check_running();
        if let Err(fault) = running {
            self.fail(fault, "between calls");
        }
        self.failure.get().cloned()
    }

    fn run_queue(&mut self, context: &Context, mut queue: &[Queued<'_>], results: &mut Results) -> Result<(), Fault> {
        while !queue.is_empty() {
            let (calls, rest) = split_message(queue);
            self.run_message(context, calls, results)?;
            queue = rest;
        }
        Ok(())
    }

    /// Runs calls of one kind. If their outcome passes a limit, each half of them runs again.
    fn run_message(&mut self, context: &Context, calls: &[Queued<'_>], results: &mut Results) -> Result<(), Fault> {
        let time = match calls.first().map(|first| first.kind) {
            Some(Kind::Execute) => Some(context.time),
            Some(Kind::Read) => None,
            Some(Kind::NotUtf8) | None => {
                for call in calls {
                    results.push(call, refusal(NOT_UTF8));
                }
                return Ok(());
            }
        };
        let done = self.session.get_mut().run(&self.state, &self.limits, calls, time)?;
        let reason = match self.judge(calls, done, results)? {
            Verdict::Accept(outcome) => return Ok(self.accept(calls, outcome, results)?),
            Verdict::Discard(reason) => reason,
        };
        self.session.get_mut().must_forget = true;
        if let [call] = calls {
            results.push(call, refusal(reason));
            return Ok(());
        }
        let (first, second) = calls.split_at(calls.len() / 2);
        self.run_message(context, first, results)?;
        self.run_message(context, second, results)
    }

    fn judge(&self, calls: &[Queued<'_>], done: Done, earlier: &Results) -> Result<Verdict, StorageError> {
        if let Some(reason) = passed_limit(&done, &self.limits) {
            return Ok(Verdict::Discard(reason));
        }
        let results: Vec<_> = done.results.iter().map(|result| encode_result(result.as_ref())).collect();
        if !earlier.fit(calls, &results) {
            return Ok(Verdict::Discard(RESULT_TOO_LARGE));
        }
        // A state above a lowered quota may still shrink.
        if self.state.would_exceed(&done.writes, self.quota.max(self.state.used_bytes()))? {
            return Ok(Verdict::Discard(OVER_QUOTA));
        }
        Ok(Verdict::Accept(Outcome { results, writes: done.writes }))
    }

    /// Gives an outcome its effect. The state changes nowhere else.
    fn accept(&mut self, calls: &[Queued<'_>], outcome: Outcome, results: &mut Results) -> Result<(), StorageError> {
        self.state.apply(&outcome.writes)?;
        for (call, result) in calls.iter().zip(outcome.results) {
            results.push(call, result);
        }
        Ok(())
    }

    fn fail(&self, fault: Fault, moment: &str) {
        self.failure.get_or_init(|| self.session.borrow_mut().failure(fault, moment));
    }
}

impl Groups for Adapter {
    fn execute_group(&mut self, requests: &[GroupedRequest<'_>]) -> Vec<Vec<Vec<u8>>> {
        let (mut results, queue) = Results::prepare(requests);
        if self.failure.get().is_none()
            && let Some(GroupedRequest { context, .. }) = requests.first()
            && let Err(fault) = self.run_queue(context, &queue, &mut results)
        {
            self.fail(fault, &format!("at sequence number {}", context.sequence));
        }
        results.finish()
    }
}

impl Reads for Adapter {
    fn is_read(&self, operation: &[u8]) -> bool {
        as_read_only(operation).is_some()
    }

    fn read(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        let queued = operations.each().map(|operation| Queued::new(0, client, operation));
        let reads: Vec<_> = queued.take_while(|queued| queued.kind == Kind::Read).collect();
        let mut readout = Readout::default();
        if reads.is_empty() || self.failure.get().is_some() {
            return readout;
        }
        let (calls, _) = split_message(&reads);
        let answer = self.session.borrow_mut().run(&self.state, &self.limits, calls, None);
        let results = match answer {
            Ok(done) if done.too_large => return readout,
            Ok(done) => done.results,
            Err(fault) => {
                self.fail(fault, "during a read");
                return readout;
            }
        };
        let mut bytes = 0_usize;
        for result in results.iter().map_while(Option::as_ref).map(Some).map(encode_result) {
            bytes = bytes.saturating_add(result.len());
            if bytes > max_result_bytes {
                break;
            }
            readout.results.push(result);
        }
        readout
    }
}
