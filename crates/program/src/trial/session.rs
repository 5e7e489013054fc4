//! A state that starts empty, with the adapter and the program that work on it.

use super::report::{Fault, Outcome};
use super::script::ScriptCall;
use super::supervised::{Controls, SharedControls, Subject, Supervised};
use crate::error::ProgramError;
use crate::lines::{CallResult, Hello};
use crate::service::ProgramService;
use crate::state::Writes;
use pbft_chunkmap::Sizes;
use pbft_message::call::{read_only, refusal_text};
use pbft_message::{Blobs, SequenceNumber, ServiceParameters};
use pbft_protocol::service::{Context, GroupedRequest, Groups, OnDisk, Reads, Service, Snapshot};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// The agreed time before the first batch, in microseconds since 1970. Each batch adds a second.
const START_TIME: u64 = 1_800_000_000_000_000;
const MICROS_PER_BATCH: u64 = 1_000_000;

/// The refusal with which a library answers a call whose function has failed.
const FAILED: &str = "the program failed on this call";

pub(super) struct Session {
    pub hello: Hello,
    service: ProgramService,
    empty: Arc<dyn Snapshot>,
    controls: SharedControls,
    max_result_bytes: usize,
    timeout: Duration,
}

/// The results of some calls, and their merged writes.
pub(super) struct Effects {
    pub results: Vec<CallResult>,
    pub writes: Writes,
}

impl Session {
    /// Starts the program with a genesis's default limits, at the highest version that it implements.
    pub fn start(subject: &Subject) -> Result<Self, Fault> {
        let controls = SharedControls::default();
        let started = Supervised::start(subject, &controls);
        if controls.lock().has_hung {
            return Err(Fault::NoHello(subject.timeout));
        }
        let (program, hello) = started?;
        let parameters = ServiceParameters { name: hello.service.clone(), program: true, ..ServiceParameters::default() };
        let service = ProgramService::new(Box::new(program), &parameters, Sizes::STANDARD)?;
        let empty = service.snapshot();
        let mut session =
            Self { hello, service, empty, controls, max_result_bytes: parameters.max_result_bytes, timeout: subject.timeout };
        session.service.set_version(session.hello.version);
        Ok(session)
    }

    pub fn controls(&self) -> MutexGuard<'_, Controls> {
        self.controls.lock()
    }

    /// Ends the program after a call that [has failed](has_failed), and quotes its standard error.
    pub fn explain_failure(&mut self) -> Fault {
        Fault::stopped(self.service.explain(ProgramError::CallFailed))
    }

    pub fn empty_state(&mut self) -> Result<(), Fault> {
        let chunks = (0..self.empty.chunk_count()).map(|index| self.empty.chunk(index)).collect();
        self.service.restore(chunks).map_err(Fault::stopped)
    }

    /// Runs the calls as one batch, with a request for each.
    pub fn execute(&mut self, batch: u64, calls: &[ScriptCall]) -> Result<Effects, Fault> {
        let time = START_TIME.saturating_add(batch.saturating_mul(MICROS_PER_BATCH));
        let operations: Vec<Blobs> = calls.iter().map(|call| Blobs::new(&[call.operation.as_bytes()])).collect();
        let requests = calls.iter().zip(&operations).map(|(call, operations)| GroupedRequest {
            context: Context {
                client: call.client,
                time,
                sequence: SequenceNumber(batch),
                max_result_bytes: self.max_result_bytes,
            },
            operations,
        });
        let requests: Vec<GroupedRequest<'_>> = requests.collect();
        let results = self.service.execute_group(&requests);
        self.check_running()?;
        let written = std::mem::take(&mut self.controls().written);
        let mut writes = Writes::new();
        for key in written {
            let value = self.service.value(&key).map_err(Fault::stopped)?;
            writes.insert(key, value);
        }
        Ok(Effects { results: results.iter().flatten().map(|result| call_result(result)).collect(), writes })
    }

    pub fn execute_alone(&mut self, batch: u64, call: &ScriptCall) -> Result<Outcome, Fault> {
        let effects = self.execute(batch, std::slice::from_ref(call));
        let Effects { mut results, writes } = effects.map_err(|fault| fault.at_line(call.line))?;
        let result = results.pop().ok_or_else(|| Fault::stopped("the call has no result"))?;
        Ok(Outcome { result, writes })
    }

    /// Sends each call as an unordered read, and ignores the answers.
    pub fn read(&self, calls: &[ScriptCall]) -> Result<(), Fault> {
        for call in calls {
            self.service.read(call.client, &Blobs::new(&[read_only(call.operation.as_bytes())]), self.max_result_bytes);
            self.check_running().map_err(|fault| fault.at_line(call.line))?;
        }
        Ok(())
    }

    fn check_running(&self) -> Result<(), Fault> {
        if self.controls().has_hung {
            return Err(Fault::NoDone(self.timeout));
        }
        self.service.storage_failure().map_or(Ok(()), |failure| Err(Fault::stopped(failure)))
    }
}

pub(super) fn has_failed(result: &CallResult) -> bool {
    matches!(result, CallResult::Refused(reason) if reason == FAILED)
}

fn call_result(result: &[u8]) -> CallResult {
    match refusal_text(result) {
        Some(reason) => CallResult::Refused(reason.to_owned()),
        None => CallResult::Ok(String::from_utf8_lossy(result).into_owned()),
    }
}
