//! The ledger as a replica's program, without a process or a thread. It takes simulated time, and can hang, crash and differ.
//!
//! A call cannot wait for the replica's answer here. The program therefore asks for what is missing, and starts the calls again.

use super::ledger::{AFTER_ACCOUNTS, FIRST_ACCOUNT, Ledger, Missing, State, Writes};
use pbft_chunkmap::Sizes;
use pbft_message::round::Failure;
use pbft_message::{Genesis, Incident};
use pbft_program::lines::{CallResult, Done, Question, Range, ToProgram};
use pbft_program::worker::{ErrorLines, Event, Job, Launcher, Run, Worker};
use pbft_program::{Environment, Hello, Program, ProgramError, ProgramService};
use pbft_protocol::service::Wake;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// So few that most ranges take several pages.
const PAGE_ENTRIES: u64 = 2;
/// The time that replica 0 takes for a job. Each further replica is slower by as much, so that some are overtaken.
const RUN_TIME: Duration = Duration::from_micros(700);

/// One replica's copy of the ledger.
#[derive(Clone, Copy, Debug, Default)]
pub struct LedgerProgram {
    pub replica: u32,
    /// Whether it gives only the writes of all calls together, as the libraries of release 0.1.5 do.
    pub shares_writes: bool,
    pub defect: Option<Defect>,
}

/// The way in which one replica's program is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    DoesNotStart,
    /// In turn, it gives a wrong outcome, crashes, gives the right outcome, and hangs.
    Erratic,
}

impl LedgerProgram {
    /// The service of a replica that runs this copy.
    pub fn service(self, genesis: &Genesis) -> ProgramService {
        ProgramService::with_sizes(genesis, Arc::new(self), Sizes::TINY)
    }
}

impl Launcher for LedgerProgram {
    fn start_worker(&self, service: &str, _wake: Wake) -> Box<dyn Worker> {
        let hello = Hello { protocol: 1, service: service.to_owned(), version: 1, build: None, upgrade: false };
        let first = if self.defect == Some(Defect::DoesNotStart) { Event::FailedToStart } else { Event::Started(hello) };
        Box::new(LedgerWorker { program: *self, next: Some((Duration::ZERO, first)), ..LedgerWorker::default() })
    }

    fn start_inline(&self, _environment: Environment) -> Result<Box<dyn Program>, ProgramError> {
        unreachable!("a simulated cluster starts with rounds")
    }

    fn keep_record(&self, _incident: &Incident, _text: &str) {}
}

#[derive(Default)]
struct LedgerWorker {
    program: LedgerProgram,
    /// The job, and the time at which it began.
    job: Option<(Job, Duration)>,
    jobs: u64,
    /// The next event, and its time.
    next: Option<(Duration, Event)>,
    asked_keys: Vec<String>,
    /// It outlives a job, and includes its writes even if they never take effect.
    cache: Writes,
    /// The accounts that it has listed for the present job.
    accounts: BTreeMap<String, String>,
    has_all_accounts: bool,
}

impl LedgerWorker {
    fn continue_job(&mut self) {
        let (job, began) = self.job.clone().expect("a job is running");
        let question = match self.run(&job) {
            Err(Missing::Key(key)) => {
                self.asked_keys = vec![key.clone()];
                Question::Get(vec![key])
            }
            Err(Missing::Accounts) => {
                let from = self.accounts.last_key_value().map_or_else(|| FIRST_ACCOUNT.to_owned(), |(last, _)| format!("{last}\0"));
                Question::Range(Range { from, to: Some(AFTER_ACCOUNTS.to_owned()), limit: PAGE_ENTRIES })
            }
            Ok(result) => return self.finish(result, &job, began),
        };
        // The state may have moved on by the time of the first question.
        self.next = Some((began + self.run_time() / 2, Event::Asks(question)));
    }

    fn finish(&mut self, result: Result<Done, Failure>, job: &Job, began: Duration) {
        match &result {
            Ok(done) => self.cache.extend(done.all_writes().map(|(key, value)| (key.clone(), value.clone()))),
            Err(_) => self.cache.clear(),
        }
        let time = if result == Err(Failure::TooSlow) { job.limit } else { self.run_time() };
        let result = result.map_err(|failure| (failure, String::new()));
        self.job = None;
        self.next = Some((began + time, Event::Finished(Run { result, time, output: ErrorLines::default() })));
    }

    fn run_time(&self) -> Duration {
        RUN_TIME * (self.program.replica + 1)
    }

    fn run(&self, job: &Job) -> Result<Result<Done, Failure>, Missing> {
        let calls = &job.calls;
        let mood = (self.program.defect == Some(Defect::Erratic)).then_some(self.jobs % 4);
        let mut ledger = Ledger::new(self);
        let mut done = Done::default();
        for call in &calls.calls {
            let operation = match (call.operation.as_str(), mood) {
                ("hang", _) | (_, Some(3)) => return Ok(Err(Failure::TooSlow)),
                ("crash", _) | (_, Some(1)) => return Ok(Err(Failure::Crashed)),
                ("coin", _) => format!("toss {}", self.program.replica % 2),
                ("dice", _) => format!("toss {}", self.program.replica),
                (other, _) => other.to_owned(),
            };
            let result = match calls.time {
                Some(time) => Some(ledger.execute(time, &call.client, &operation)?),
                None => ledger.read(&operation)?,
            };
            done.results.push(if mood == Some(0) { Some(CallResult::Ok("wrong".to_owned())) } else { result });
            done.separate_writes.push(std::mem::take(&mut ledger.last_writes));
        }
        if self.program.shares_writes || !calls.separate_writes {
            done.separate_writes.clear();
            done.writes = ledger.writes;
        }
        Ok(Ok(done))
    }
}

impl State for LedgerWorker {
    fn value(&self, key: &str) -> Result<Option<String>, Missing> {
        self.cache.get(key).cloned().ok_or_else(|| Missing::Key(key.to_owned()))
    }

    fn accounts(&self) -> Result<BTreeMap<String, String>, Missing> {
        if self.has_all_accounts { Ok(self.accounts.clone()) } else { Err(Missing::Accounts) }
    }
}

impl Worker for LedgerWorker {
    fn begin(&mut self, now: Duration, job: Job) {
        assert!(self.job.is_none() && self.next.is_none(), "the replica begins a job while the program is busy");
        if job.calls.forget {
            self.cache.clear();
        }
        self.accounts.clear();
        self.has_all_accounts = false;
        self.jobs += 1;
        self.job = Some((job, now));
        self.continue_job();
    }

    fn answer(&mut self, answer: Option<ToProgram>) {
        match answer {
            Some(ToProgram::Values(values)) => self.cache.extend(self.asked_keys.drain(..).zip(values)),
            Some(ToProgram::Entries { entries, more }) => {
                self.accounts.extend(entries);
                self.has_all_accounts = !more;
            }
            Some(other) => unreachable!("the replica answers with {other:?}"),
            None => {
                self.cache.clear();
                self.job = None;
                self.next = Some((Duration::ZERO, Event::Dropped));
                return;
            }
        }
        self.continue_job();
    }

    fn poll(&mut self, now: Duration) -> Option<Event> {
        self.next.take_if(|(due, _)| *due <= now).map(|(_, event)| event)
    }

    fn poll_timeout(&self) -> Option<Duration> {
        self.next.as_ref().map(|(due, _)| *due)
    }
}
