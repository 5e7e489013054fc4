//! One copy of the program, which works on the store as it was when its job began.

use crate::entries::{Entries, StoreAt};
use crate::lines::Hello;
use crate::rounds::Executor;
use crate::worker::{Event, Job, Run, Worker};
use pbft_message::ProgramObstacle;
use std::time::Duration;

/// The most questions that one poll answers. The executor has batches to run as well.
const MAX_QUESTIONS: usize = 16;

/// `T` describes a job to its owner.
pub(super) struct Instance<T> {
    worker: Box<dyn Worker>,
    /// The last hello, unless a later start has failed.
    pub hello: Option<Hello>,
    has_failed_to_start: bool,
    /// Whether another build has replaced the program since this was last cleared.
    pub is_replaced: bool,
    /// The running job, and the revision that it reads.
    job: Option<(T, u64)>,
    has_more_events: bool,
}

impl<T> Instance<T> {
    pub fn new(worker: Box<dyn Worker>) -> Self {
        Self { worker, hello: None, has_failed_to_start: false, is_replaced: false, job: None, has_more_events: false }
    }

    /// The reason why it cannot run this version of the service.
    pub const fn obstacle(&self, needed: u32) -> Option<ProgramObstacle> {
        match &self.hello {
            Some(hello) if hello.version >= needed => None,
            Some(hello) => Some(ProgramObstacle::TooOld { implemented: hello.version, needed }),
            None if self.has_failed_to_start => Some(ProgramObstacle::DoesNotStart),
            None => Some(ProgramObstacle::Starting),
        }
    }

    pub const fn is_busy(&self) -> bool {
        self.job.is_some()
    }

    pub fn begin(&mut self, now: Duration, job: Job, revision: u64, description: T) {
        self.job = Some((description, revision));
        self.worker.begin(now, job);
    }

    /// Answers the program's questions. Returns a job that has ended, with its run unless it was dropped.
    pub fn poll(&mut self, now: Duration, executor: Option<&Executor>) -> Option<(T, Option<Run>)> {
        self.has_more_events = false;
        for _ in 0..MAX_QUESTIONS {
            match self.worker.poll(now)? {
                Event::Started(hello) => {
                    self.is_replaced |= self.hello.as_ref().is_some_and(|earlier| *earlier != hello);
                    self.hello = Some(hello);
                }
                Event::FailedToStart => {
                    self.is_replaced |= self.hello.take().is_some();
                    self.has_failed_to_start = true;
                }
                Event::Asks(question) => {
                    let answer = executor.zip(self.job.as_ref()).and_then(|(executor, &(_, revision))| {
                        let store = Some(&executor.store).filter(|store| store.is_readable(revision))?;
                        StoreAt { store, revision }
                            .answer(&question, executor.configuration.amended().service.max_range_entries)
                            .ok()
                    });
                    self.worker.answer(answer);
                }
                Event::Finished(run) => return self.end_job(Some(run)),
                Event::Dropped => return self.end_job(None),
            }
        }
        self.has_more_events = true;
        None
    }

    fn end_job(&mut self, run: Option<Run>) -> Option<(T, Option<Run>)> {
        Some((self.job.take()?.0, run))
    }

    pub fn poll_timeout(&self) -> Option<Duration> {
        if self.has_more_events { Some(Duration::ZERO) } else { self.worker.poll_timeout() }
    }
}
