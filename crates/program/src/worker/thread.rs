//! The worker of a real replica: a thread that talks to the program's process, and enforces its limits.

use super::{Event, Job, Launcher, Run, Worker};
use crate::child::{ChildProgram, Limit};
use crate::command::ProgramCommand;
use crate::environment::Environment;
use crate::error::{ProgramError, excerpt};
use crate::lines::{CallError, Done, ToProgram};
use crate::program::{Program, exchange, explain, receive_hello_of};
use crate::records::write_record;
use crate::source_files::SourceFiles;
use pbft_message::Incident;
use pbft_message::round::Failure;
use pbft_protocol::service::Wake;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// The replica goes on meanwhile, so a program may take long to load.
const HELLO_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause after a failed start. It doubles up to the maximum.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(8);
/// The interval at which a program without a job is checked.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The rest of a longer exception is not logged.
const MAX_ERROR_BYTES: usize = 16 << 10;

impl Launcher for ProgramCommand {
    fn start_worker(&self, service: &str, wake: Wake) -> Box<dyn Worker> {
        let (job_sender, jobs) = channel();
        let (answer_sender, answers) = channel();
        let (events, event_receiver) = channel();
        let supervisor =
            Supervisor { command: self.clone(), service: service.to_owned(), jobs, answers, events: events.clone(), wake };
        if let Err(error) = thread::Builder::new().name("program".to_owned()).spawn(|| supervisor.run()) {
            tracing::error!(event = "program_failed", "cannot start the program's thread: {error}");
            let _ = events.send(Event::FailedToStart);
        }
        Box::new(ThreadWorker { jobs: job_sender, answers: answer_sender, events: event_receiver })
    }

    fn start_inline(&self, environment: Environment) -> Result<Box<dyn Program>, ProgramError> {
        Ok(Box::new(self.spawn(environment)?))
    }

    fn keep_record(&self, incident: &Incident, text: &str) {
        if let Some(data) = &self.data
            && let Err(error) = write_record(data, incident, text)
        {
            tracing::warn!(event = "round_not_recorded", round = incident.round, "cannot save the record of a round: {error}");
        }
    }
}

/// The executor's end. The thread ends after it is dropped.
struct ThreadWorker {
    jobs: Sender<Job>,
    answers: Sender<Option<ToProgram>>,
    events: Receiver<Event>,
}

impl Worker for ThreadWorker {
    fn begin(&mut self, _now: Duration, job: Job) {
        let _ = self.jobs.send(job);
    }

    fn answer(&mut self, answer: Option<ToProgram>) {
        let _ = self.answers.send(answer);
    }

    fn poll(&mut self, _now: Duration) -> Option<Event> {
        self.events.try_recv().ok()
    }

    fn poll_timeout(&self) -> Option<Duration> {
        None
    }
}

/// The thread's end.
struct Supervisor {
    command: ProgramCommand,
    service: String,
    jobs: Receiver<Job>,
    answers: Receiver<Option<ToProgram>>,
    events: Sender<Event>,
    wake: Wake,
}

/// The reason why an exchange ended before its `done`.
enum Interruption {
    Program(ProgramError),
    Dropped,
}

impl From<ProgramError> for Interruption {
    fn from(error: ProgramError) -> Self {
        Self::Program(error)
    }
}

/// The replica no longer needs the worker.
struct Stopped;

impl Supervisor {
    fn run(self) -> Result<(), Stopped> {
        let mut pause = FIRST_PAUSE;
        let mut postponed = None;
        loop {
            let files = SourceFiles::of(&self.command);
            match self.start() {
                Ok((program, version)) => {
                    pause = FIRST_PAUSE;
                    postponed = self.serve(program, version, &files, postponed)?;
                }
                Err(error) => {
                    tracing::error!(event = "program_failed", "the program does not start, and will be tried again: {error}");
                    self.tell(Event::FailedToStart);
                    if postponed.take().is_some() || self.wait(pause, &files)?.is_some() {
                        self.tell(Event::Dropped);
                    }
                    pause = pause.saturating_mul(2).min(MAX_PAUSE);
                }
            }
        }
    }

    /// Waits for `pause`, for a job, or for a change of the program's files.
    fn wait(&self, pause: Duration, files: &SourceFiles) -> Result<Option<Job>, Stopped> {
        let began = Instant::now();
        while began.elapsed() < pause && !has_changed(files) {
            if let Some(job) = self.next_job(FIRST_PAUSE)? {
                return Ok(Some(job));
            }
        }
        Ok(None)
    }

    /// Returns the program and its version.
    fn start(&self) -> Result<(ChildProgram, u32), ProgramError> {
        let mut program = self.command.spawn(Environment::Fixed)?;
        program.set_limit(Limit::Hello(HELLO_TIMEOUT));
        let hello = receive_hello_of(&mut program, &self.service)?;
        let version = hello.version;
        self.tell(Event::Started(hello));
        Ok((program, version))
    }

    /// Runs jobs until the process must be replaced. Returns a job that the next process is to run first.
    fn serve(
        &self,
        mut program: ChildProgram,
        version: u32,
        files: &SourceFiles,
        mut postponed: Option<Job>,
    ) -> Result<Option<Job>, Stopped> {
        let mut is_new = true;
        loop {
            let job = match postponed.take() {
                Some(job) => Some(job),
                None => self.next_job(IDLE_INTERVAL)?,
            };
            if has_changed(files) {
                return Ok(job);
            }
            // A new process gets its job in any case, or one that always ends after its hello would be restarted without a pause.
            let has_first_job = is_new && job.is_some();
            if !has_first_job
                && let Err(error) = program.check_running().and_then(|()| program.check_memory(self.command.memory_bytes))
            {
                tracing::warn!(event = "program_failed", "between calls, {}", explain(&mut program, error));
                return Ok(job);
            }
            let Some(job) = job else { continue };
            if job.calls.version > version {
                self.tell(Event::Dropped);
                continue;
            }
            let began = Instant::now();
            let result = self.exchange(&mut program, &job);
            let time = began.elapsed();
            let output = program.error_lines.clone();
            match result {
                Ok(done) => {
                    log_errors(&done, &job);
                    self.tell(Event::Finished(Run { result: Ok(done), time, output }));
                }
                // Earlier calls may have left the memory full.
                Err(Interruption::Program(ProgramError::TooMuchMemory(_))) if !is_new => return Ok(Some(job)),
                Err(Interruption::Program(error)) => {
                    let failure = (failure_of(&error), error.to_string());
                    // This waits for the rest of the output, which the run needs at every level of logging.
                    let explained = explain(&mut program, error);
                    tracing::warn!(event = "program_failed", "while it ran calls, {explained}");
                    self.tell(Event::Finished(Run { result: Err(failure), time, output }));
                    return Ok(None);
                }
                Err(Interruption::Dropped) => {
                    self.tell(Event::Dropped);
                    return Ok(None);
                }
            }
            is_new = false;
        }
    }

    fn exchange(&self, program: &mut ChildProgram, job: &Job) -> Result<Done, Interruption> {
        program.error_lines.clear();
        program.set_limit(Limit::Calls(job.limit, self.command.memory_bytes));
        exchange(program, &job.calls, |question| {
            self.tell(Event::Asks(question));
            self.answers.recv().ok().flatten().ok_or(Interruption::Dropped)
        })
    }

    fn next_job(&self, timeout: Duration) -> Result<Option<Job>, Stopped> {
        match self.jobs.recv_timeout(timeout) {
            Ok(job) => Ok(Some(job)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err(Stopped),
        }
    }

    fn tell(&self, event: Event) {
        let _ = self.events.send(event);
        (self.wake)();
    }
}

/// Logs the exceptions of calls. They have a rate limit of their own, so the program's other output cannot crowd them out.
fn has_changed(files: &SourceFiles) -> bool {
    let has_changed = files.have_changed();
    if has_changed {
        tracing::info!(event = "program_changed", "the program's files have changed, so it starts again");
    }
    has_changed
}

fn log_errors(done: &Done, job: &Job) {
    for CallError { call, text } in &done.errors {
        let Some(call) = job.calls.calls.get(*call) else { continue };
        let text = text.get(..text.floor_char_boundary(MAX_ERROR_BYTES)).unwrap_or_default().trim_end();
        tracing::warn!(event = "call_failed", caller = call.caller(), operation = excerpt(&call.operation), "{text}");
    }
}

const fn failure_of(error: &ProgramError) -> Failure {
    match error {
        ProgramError::TooSlow(_) => Failure::TooSlow,
        ProgramError::TooMuchMemory(_) => Failure::TooMuchMemory,
        _ => Failure::Crashed,
    }
}
