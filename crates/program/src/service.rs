//! [`ProgramService`], which gives a program's calls to it, and applies the outcomes that are within the limits (R40).

use crate::command::ProgramCommand;
use crate::confinement::landlock_version;
use crate::environment::Environment;
use crate::error::{ProgramError, excerpt};
use crate::limits::{NOT_A_READ, NOT_UTF8, OVER_QUOTA, passed_limit};
use crate::lines::Done;
use crate::program::{Program, receive_hello};
use crate::queue::{Kind, Queued, Results, encode, split_message};
use crate::session::{Fault, Session};
use crate::state::{State, Writes};
use pbft_chunkmap::{Bytes, Chunk, ChunkStore, Error as StorageError, Sizes};
use pbft_message::call::{LANDLOCK_QUESTION, RESULT_TOO_LARGE, USED_BYTES_QUESTION, as_read_only, refusal};
use pbft_message::{Blobs, ClientId, DEFAULT_QUOTA_BYTES, ServiceParameters, codec};
use pbft_protocol::capabilities;
use pbft_protocol::service::{
    Context, GenesisSettings, GroupedRequest, Groups, OnDisk, Queries, Quota, Readout, Reads, RestoreError, Service, Snapshot,
    Usage, WriteLog,
};
use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::sync::Arc;

/// A service whose rules are in a program, and whose state is an ordered map of text.
///
/// If the program fails, the service reports that as its [failure](OnDisk::storage_failure), and is of no further use.
pub struct ProgramService {
    /// In a cell, because an unordered read needs the program but only borrows the service.
    session: RefCell<Session>,
    state: State,
    limits: ServiceParameters,
    quota: u64,
    written: WriteLog,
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

impl ProgramService {
    /// Starts a program in a child process, and waits for its hello. The state is empty.
    pub fn start(command: &ProgramCommand, parameters: &ServiceParameters) -> Result<Self, ProgramError> {
        Self::new(Box::new(command.spawn(Environment::Fixed)?), parameters, Sizes::STANDARD)
    }

    /// Like [`start`](Self::start), for any program that is yet to say hello. All replicas must use the same `sizes`.
    pub fn new(mut program: Box<dyn Program>, parameters: &ServiceParameters, sizes: Sizes) -> Result<Self, ProgramError> {
        let hello = receive_hello(&mut *program)?;
        if hello.service != parameters.name {
            return Err(ProgramError::OtherService { found: hello.service, expected: excerpt(&parameters.name) });
        }
        Ok(Self {
            session: RefCell::new(Session::new(program, hello, parameters.max_range_entries)),
            state: State::new(sizes),
            limits: parameters.clone(),
            quota: DEFAULT_QUOTA_BYTES,
            written: WriteLog::default(),
            failure: OnceCell::new(),
        })
    }

    /// All keys and values, in order. They must fit in memory.
    pub fn entries(&self) -> Result<Vec<(String, String)>, StorageError> {
        self.state.entries()
    }

    pub(crate) fn value(&self, key: &str) -> Result<Option<String>, StorageError> {
        self.state.value(key)
    }

    pub(crate) fn explain(&mut self, cause: ProgramError) -> ProgramError {
        self.session.get_mut().explain(cause)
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
        let done = self.session.get_mut().run(&self.state, calls, time)?;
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
        let results: Vec<_> =
            done.results.iter().map(|result| result.as_ref().map_or_else(|| refusal(NOT_A_READ), encode)).collect();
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
        self.written.record(&outcome.writes);
        for (call, result) in calls.iter().zip(outcome.results) {
            results.push(call, result);
        }
        Ok(())
    }

    fn fail(&self, fault: Fault, moment: &str) {
        self.failure.get_or_init(|| self.session.borrow_mut().failure(fault, moment));
    }
}

impl fmt::Debug for ProgramService {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ProgramService").field("name", &self.limits.name).finish_non_exhaustive()
    }
}

impl Service for ProgramService {
    capabilities!(Groups, Reads, Queries, Quota, OnDisk, GenesisSettings);

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        let results = self.execute_group(&[GroupedRequest { context: *context, operations: &Blobs::new(&[operation]) }]);
        results.into_iter().flatten().next().unwrap_or_default()
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.state.snapshot()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.restore_stored(chunks.into_iter().map(|chunk| Arc::new(Bytes::from(chunk)) as Chunk).collect())
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        self.state.changed_chunks()
    }

    fn max_version(&self) -> u32 {
        self.session.borrow().hello.version
    }

    fn set_version(&mut self, version: u32) {
        self.session.get_mut().version = version;
    }
}

impl Groups for ProgramService {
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

    fn set_protocol_version(&mut self, version: u16) {
        self.session.get_mut().environment = Environment::of_protocol(version);
    }

    fn take_writes(&mut self) -> WriteLog {
        std::mem::take(&mut self.written)
    }
}

impl Reads for ProgramService {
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
        let answer = self.session.borrow_mut().run(&self.state, calls, None);
        let results = match answer {
            Ok(done) if done.too_large => return readout,
            Ok(done) => done.results,
            Err(fault) => {
                self.fail(fault, "during a read");
                return readout;
            }
        };
        let mut bytes = 0_usize;
        for result in results.iter().map_while(Option::as_ref).map(encode) {
            bytes = bytes.saturating_add(result.len());
            if bytes > max_result_bytes {
                break;
            }
            readout.results.push(result);
        }
        readout
    }
}

impl Queries for ProgramService {
    fn query(&self, _client: ClientId, question: &[u8], _bookmark: &mut u64) -> Option<Vec<u8>> {
        Some(match question {
            USED_BYTES_QUESTION => codec::encode(&self.state.used_bytes()),
            LANDLOCK_QUESTION => codec::encode(&landlock_version()),
            _ => Vec::new(),
        })
    }

    fn is_open_to_operators(&self, question: &[u8]) -> bool {
        matches!(question, USED_BYTES_QUESTION | LANDLOCK_QUESTION)
    }
}

impl Quota for ProgramService {
    fn first_version_with_quota(&self) -> u32 {
        1
    }

    fn set_quota(&mut self, bytes: u64) {
        self.quota = bytes;
    }

    fn usage(&self) -> Option<Usage> {
        Some(Usage { bytes: self.state.used_bytes(), quota: self.quota, history_bytes: 0 })
    }
}

impl OnDisk for ProgramService {
    fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) {
        self.state.attach_storage(store);
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        self.session.get_mut().must_forget = true;
        self.state.restore(&chunks)
    }

    /// A restore does not clear it, because the program has ended, or has been left in the middle of a message.
    /// An idle replica also asks for it regularly, and so learns that its program has ended.
    fn storage_failure(&self) -> Option<StorageError> {
        let running = self.session.borrow_mut().check_running();
        if let Err(fault) = running {
            self.fail(fault, "between calls");
        }
        self.failure.get().cloned()
    }
}

impl GenesisSettings for ProgramService {}
