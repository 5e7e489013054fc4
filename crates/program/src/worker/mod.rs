//! A replica's connection to one copy of its program, for which it never waits. The simulator has its own.

mod thread;

use crate::environment::Environment;
use crate::error::ProgramError;
pub use crate::error_lines::ErrorLines;
use crate::lines::{Calls, Done, Hello, Question, ToProgram};
use crate::program::Program;
use pbft_message::Incident;
use pbft_message::round::Failure;
use pbft_protocol::service::Wake;
use std::sync::Arc;
use std::time::Duration;

/// Starts copies of a program.
pub trait Launcher: Send + Sync {
    /// Starts a copy that must be this service. The worker calls `wake` whenever it has an event.
    fn start_worker(&self, service: &str, wake: Wake) -> Box<dyn Worker>;

    /// Starts a copy for a cluster that has not migrated to rounds. Its hello is still to be received.
    fn start_inline(&self, environment: Environment) -> Result<Box<dyn Program>, ProgramError>;

    /// Keeps the description of a round that went wrong.
    fn keep_record(&self, incident: &Incident, text: &str);
}

/// Runs one job at a time in a copy of the program, and starts that again after a failure. Times are monotonic.
pub trait Worker: Send {
    /// Begins a job. It ends with [`Event::Finished`] or [`Event::Dropped`].
    fn begin(&mut self, now: Duration, job: Job);

    /// Answers the last [`Event::Asks`]. `None` drops the job, because its state is gone.
    fn answer(&mut self, answer: Option<ToProgram>);

    /// The next event, if there is one.
    fn poll(&mut self, now: Duration) -> Option<Event>;

    /// The time of the next event that comes without a wake-up.
    fn poll_timeout(&self) -> Option<Duration>;
}

/// The calls of one message.
#[derive(Clone, Debug)]
pub struct Job {
    /// The calls. They are reads if they have no time.
    pub calls: Arc<Calls>,
    /// The time for all of them.
    pub limit: Duration,
}

/// The things that happen in a [`Worker`].
#[derive(Debug)]
pub enum Event {
    /// The program has started, perhaps not for the first time.
    Started(Hello),
    /// The program did not start. The worker will try again.
    FailedToStart,
    /// The program waits for [`Worker::answer`].
    Asks(Question),
    /// The job has run.
    Finished(Run),
    /// The job has ended for a reason that says nothing about its calls.
    Dropped,
}

/// The end of a job.
#[derive(Debug)]
pub struct Run {
    /// The program's answer, or the kind and the description of its failure.
    pub result: Result<Done, (Failure, String)>,
    /// The time that the program took.
    pub time: Duration,
    /// Its standard error, until the next job begins.
    pub output: ErrorLines,
}
