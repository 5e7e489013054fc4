//! The reads, questions and fetches that a program's replica answers on its own. Those about keys go to the store.

use super::ProgramService;
use crate::confinement::landlock_version;
use crate::rounds::{Executor, Kind, SentCall};
use crate::runner::Runner;
use pbft_message::call::{LANDLOCK_QUESTION, PinnedRead, REVISION_READ, USED_BYTES_QUESTION, as_read_only};
use pbft_message::{Blobs, ClientId, PROGRAM_QUESTION, ProgramStatus, codec};
use pbft_protocol::service::{AccessControl, FetchProgress, FetchStep, Queries, Quota, Readout, Reads};
use pbft_services::kv::Invocation;

impl Reads for Executor {
    fn is_read(&self, operation: &[u8]) -> bool {
        let is_command = || SentCall::of(operation).is_none() && Invocation::decode(operation).is_some();
        as_read_only(operation).is_some() || (is_command() && self.store.is_read(operation))
    }

    fn read(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        match operations.each().take_while(|operation| *operation == REVISION_READ).count() {
            // Text is for the program, whatever the store would make of it.
            0 if operations.each().any(|operation| SentCall::of(operation).is_some()) => Readout::default(),
            0 => self.store.read(client, operations, max_result_bytes),
            count => Readout { revision: self.store.revision(), results: vec![Vec::new(); count] },
        }
    }
}

impl Queries for ProgramService {
    fn query(&self, client: ClientId, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        match question {
            USED_BYTES_QUESTION => Some(codec::encode(&self.usage().unwrap_or_default().bytes)),
            LANDLOCK_QUESTION => Some(codec::encode(&landlock_version())),
            PROGRAM_QUESTION => Some(codec::encode(&self.status_for(client))),
            _ => self.executor().map_or(Some(Vec::new()), |executor| executor.store.query(client, question, bookmark)),
        }
    }

    fn fetch(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        let Some(executor) = self.executor() else { return FetchStep::Declined };
        let Some(PinnedRead { revision, operation }) = PinnedRead::decode(question) else {
            return executor.store.fetch(client, question, progress);
        };
        let Some(runner) = self.runner.as_ref().filter(|_| !executor.is_copying()) else { return FetchStep::Declined };
        let Some(call) = SentCall::of_kind(Kind::Read, operation) else { return FetchStep::Declined };
        if revision > executor.store.revision() {
            return FetchStep::Behind;
        }
        match runner.reader.borrow_mut().read(executor, client, revision, &call, true).get() {
            Some(Some(result)) => FetchStep::Page(result.to_vec()),
            Some(None) => FetchStep::Declined,
            None => FetchStep::Behind,
        }
    }

    fn is_short_fetch(&self, question: &[u8]) -> bool {
        PinnedRead::decode(question).is_some() || self.executor().is_some_and(|executor| executor.store.is_short_fetch(question))
    }

    fn is_open_to_operators(&self, question: &[u8]) -> bool {
        matches!(question, USED_BYTES_QUESTION | LANDLOCK_QUESTION | PROGRAM_QUESTION)
            || self.executor().is_some_and(|executor| executor.store.is_open_to_operators(question))
    }
}

impl ProgramService {
    /// Under a policy, only operators learn who has called outside their own account.
    fn status_for(&self, asker: ClientId) -> ProgramStatus {
        let hello = self.runner.as_ref().and_then(Runner::hello);
        let mut status = ProgramStatus {
            version: hello.map(|hello| hello.version),
            build: hello.and_then(|hello| hello.build.clone()),
            ..ProgramStatus::default()
        };
        let Some(executor) = self.executor() else { return status };
        status.call_millis = Some(executor.call_time().0 / 1000);
        status.state_version = (!executor.store.is_loading()).then(|| executor.state_version());
        status.incidents = executor.recent.incidents.iter().cloned().collect();
        if !self.configuration.is_operator(asker) && self.policy().is_some_and(|policy| policy.revision > 0) {
            for incident in &mut status.incidents {
                incident.callers.retain(|caller| executor.caller_of(*caller) == executor.caller_of(asker));
            }
        }
        status
    }
}
