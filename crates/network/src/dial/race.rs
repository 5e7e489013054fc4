//! Runs the lookups and attempts that the schedule asks for, until one connects, and reports why none has so far.

use super::attempt::{Connector, Established};
use super::schedule::{Job, JobId, Schedule};
use crate::dial_problem::{DialFailure, DialProblem, Step};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

/// The attempts to connect to one peer.
pub(super) struct Race {
    connector: Arc<Connector>,
    schedule: Schedule,
    /// The instant from which the schedule counts its times.
    created: Instant,
    /// Present from the start of a race until it is won or cancelled.
    jobs: Option<Jobs>,
}

/// The jobs in progress. Dropping them closes their sockets, and any connection that lost the race.
struct Jobs {
    tasks: BTreeMap<JobId, AbortOnDropHandle<()>>,
    /// The channel needs no bound, because the schedule limits the jobs, and each sends only a few events.
    sender: UnboundedSender<(JobId, Event)>,
    events: UnboundedReceiver<(JobId, Event)>,
}

/// The progress of a job.
enum Event {
    Began(Step),
    Resolved(Vec<SocketAddr>),
    Connected(Established),
    Failed(DialFailure),
}

impl Race {
    pub fn new(connector: Arc<Connector>) -> Self {
        Self { connector, schedule: Schedule::new(with_jitter), created: Instant::now(), jobs: None }
    }

    /// Dials until an attempt succeeds. If the future is dropped, the attempts go on, and the next call takes them up.
    pub async fn run(&mut self) -> Established {
        loop {
            let Some((id, event)) = self.next_event().await else { continue };
            let now = self.created.elapsed();
            match event {
                Event::Began(step) => self.schedule.handle_step(id, step, now),
                Event::Resolved(found) => self.schedule.handle_addresses(id, found, now),
                Event::Failed(failure) => self.schedule.handle_failure(id, failure, now),
                Event::Connected(established) => {
                    self.schedule.handle_success(id);
                    self.jobs = None;
                    return established;
                }
            }
        }
    }

    /// Ends all attempts, because the peer is connected.
    pub fn cancel(&mut self) {
        self.schedule.cancel();
        self.jobs = None;
    }

    /// Lets the next race begin after `pause`, unless one is in progress.
    pub fn begin_after(&mut self, pause: Duration) {
        if self.jobs.is_none() {
            self.schedule.restart(self.created.elapsed().saturating_add(pause));
        }
    }

    /// Lets the next race begin after `pause`, to replace a silent connection.
    pub fn handle_silence(&mut self, pause: Duration) {
        self.schedule.handle_silence(self.created.elapsed().saturating_add(pause));
    }

    /// Notes the end of the connection that won the last race, unless the next race is in progress already.
    pub fn handle_end(&mut self, was_up: Duration, failure: Option<DialFailure>) {
        if self.jobs.is_none() {
            self.schedule.handle_end(was_up, failure, self.created.elapsed());
        }
    }

    /// Starts and aborts jobs as the schedule says. Returns the next event of a job, or `None` at the schedule's next timeout.
    async fn next_event(&mut self) -> Option<(JobId, Event)> {
        let jobs = self.jobs.get_or_insert_with(Jobs::new);
        let now = self.created.elapsed();
        while let Some((id, job)) = self.schedule.poll_job(now) {
            let problem = self.schedule.failure().map(|failure| failure.problem);
            if job == Job::LookUp && matches!(problem, Some(DialProblem::Unresolved | DialProblem::Unreachable)) {
                self.connector.shared.counters.unreachable.add();
            }
            jobs.start(self.connector.clone(), id, job);
        }
        jobs.tasks.retain(|id, _| self.schedule.is_pending(*id));
        if let Some(failure) = self.schedule.failure() {
            report(&self.connector, failure);
        }
        let wait = self.schedule.poll_timeout().saturating_sub(now);
        let event = timeout(wait, jobs.events.recv()).await.ok()?;
        event.filter(|(id, _)| self.schedule.is_pending(*id))
    }
}

impl Jobs {
    fn new() -> Self {
        let (sender, events) = unbounded_channel();
        Self { tasks: BTreeMap::new(), sender, events }
    }

    fn start(&mut self, connector: Arc<Connector>, id: JobId, job: Job) {
        let sender = self.sender.clone();
        let task = tokio::spawn(async move {
            let send = |event: Event| drop(sender.send((id, event)));
            let begin = |step: Step| send(Event::Began(step));
            let outcome = match job {
                Job::LookUp => connector.look_up().await.map(Event::Resolved),
                Job::Connect(address, port) => connector.connect(address, port, begin).await.map(Event::Connected),
            };
            send(outcome.unwrap_or_else(Event::Failed));
        });
        self.tasks.insert(id, AbortOnDropHandle::new(task));
    }
}

/// Publishes the reason why a peer is not connected. Only a new one is logged, because attempts repeat every few seconds.
fn report(connector: &Connector, failure: &DialFailure) {
    let Connector { shared, peer, route, .. } = connector;
    if shared.problems.of(peer).as_ref() == Some(failure) {
        return;
    }
    shared.problems.set(*peer, Some(failure.clone()));
    match (failure.problem, &failure.detail) {
        (DialProblem::Unresolved, Some(problem)) => {
            tracing::warn!(event = "unresolved", ?peer, address = route.first_hop(), problem, "cannot resolve the peer's address");
        }
        (_, Some(error)) => tracing::warn!(event = "dial_failed", ?peer, address = %route, error, "cannot dial this address"),
        (DialProblem::Version, None) => {
            let error = format!("no wire version in common. {}", DialProblem::VERSION_ADVICE);
            tracing::warn!(event = "dial_failed", ?peer, address = %route, error, "cannot dial this address");
        }
        (DialProblem::Unreachable, None) => {
            tracing::info!(event = "dial_unanswered", ?peer, address = %route, "no answer from this address");
        }
        (_, None) => {}
    }
}

/// Returns a random duration between half of `pause` and all of it.
fn with_jitter(pause: Duration) -> Duration {
    let random = f64::from(getrandom::u32().unwrap_or(u32::MAX)) / f64::from(u32::MAX);
    pause.mul_f64(random.mul_add(0.5, 0.5))
}
