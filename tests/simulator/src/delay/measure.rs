//! Measures the harm that a schedule does, from the side of the clients.

use super::arena::{BYSTANDER, SLOWNESS, VICTIM};
use crate::world::World;
use crate::world::costs::CostMeter;
use pbft_message::{SequenceNumber, Timestamp, View};
use std::time::Duration;

/// The delays that correct clients met in one run. Each request ends with f + 1 replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delays {
    /// The number of requests that were answered.
    pub answered: u64,
    /// The time until the last answer, or until the end of the run if a request was still waiting.
    pub slowest_request: Duration,
    /// The longest time for which a request was its client's oldest.
    pub longest_turn: Duration,
    /// The longest time for which more than f correct replicas could not have answered a read (R21).
    pub longest_read: Duration,
    /// The number of views of correct primaries that were entered and have ended.
    pub deposed: u32,
    /// The highest timeout of a correct replica.
    pub highest_timeout: Duration,
    /// The longest time for which a backup timed a client's turn, including those of hostile clients.
    pub(super) longest_watch: Duration,
    /// The most time that the slowest correct replica would have needed to fetch and execute what the fastest had executed.
    pub(super) catch_up: Duration,
}

/// The answers that closed-loop clients get in two minutes, or their share of another run's in percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Throughput {
    /// Over the whole run.
    pub overall: u64,
    /// Over its worst two minutes.
    pub worst_window: u64,
}

impl Throughput {
    /// Both figures in percent of the reference's average.
    pub(super) fn share_of(self, reference: Self) -> Self {
        let percent = |answers: u64| answers * 100 / reference.overall.max(1);
        Self { overall: percent(self.overall), worst_window: percent(self.worst_window) }
    }
}

/// The length of the periods among which the worst is sought.
pub const WINDOW: Duration = Duration::from_mins(2);

#[derive(Default)]
pub struct Stopwatch {
    pub delays: Delays,
    /// The number of answers after each tick.
    answers: Vec<u64>,
    view: View,
    turns: [Turn; 2],
    /// The barriers that the cores gave the read that is being timed.
    barriers: Vec<SequenceNumber>,
    read_wait: Duration,
    costs: CostMeter,
    /// The time to fetch and execute each batch, from the first on.
    batch_times: Vec<Duration>,
}

#[derive(Default)]
struct Turn {
    oldest: Option<Timestamp>,
    waited: Duration,
}

impl Stopwatch {
    /// Runs after each of the adversary's ticks.
    pub fn observe(&mut self, world: &World) {
        self.time_requests(world);
        self.time_read(world);
        self.measure_lag(world);
        let watches = world.cores().filter_map(|(_, core)| core.progress().watched_since).map(|since| world.now - since);
        self.delays.longest_watch = watches.fold(self.delays.longest_watch, Duration::max);
        let view = world.entered_view();
        if view > self.view {
            self.delays.deposed += u32::from(world.processes[world.members().primary(self.view).0 as usize].correct);
            self.view = view;
        }
        let timeouts = world.cores().map(|(_, core)| core.progress().timeout);
        self.delays.highest_timeout = timeouts.fold(self.delays.highest_timeout, Duration::max);
    }

    /// The answers in an average [`WINDOW`] and in the worst. A shorter run is extrapolated.
    pub fn throughput(&self, tick: Duration) -> Throughput {
        let window = (WINDOW.as_micros() / tick.as_micros()) as usize;
        let overall = self.delays.answered * window as u64 / self.answers.len().max(1) as u64;
        let in_windows = self.answers.windows(window + 1).map(|answers| answers[window] - answers[0]);
        Throughput { overall, worst_window: in_windows.min().unwrap_or(overall) }
    }

    /// The answers in the second half of the run.
    pub fn late_answers(&self) -> u64 {
        self.delays.answered - self.answers.get(self.answers.len() / 2).unwrap_or(&0)
    }

    fn time_requests(&mut self, world: &World) {
        let answered = world.clients.iter().map(|client| client.ended_calls).sum();
        if answered > self.delays.answered || !world.are_clients_done() {
            self.delays.slowest_request += world.adversary_tick();
        }
        self.delays.answered = answered;
        self.answers.push(answered);
        for (client, turn) in [VICTIM, BYSTANDER].into_iter().zip(&mut self.turns) {
            let oldest = world.unanswered_of(client).next();
            if oldest != turn.oldest || oldest.is_none() {
                *turn = Turn { oldest, waited: Duration::ZERO };
            }
            turn.waited += world.adversary_tick();
            self.delays.longest_turn = self.delays.longest_turn.max(turn.waited);
        }
    }

    fn measure_lag(&mut self, world: &World) {
        let executed = || world.cores().map(|(_, core)| core.executed().0 as usize);
        let lag = executed().min().unwrap_or(0)..executed().max().unwrap_or(0);
        while self.batch_times.len() < lag.end {
            let time = match world.history.batch(SequenceNumber(self.batch_times.len() as u64 + 1)) {
                Some(batch) => {
                    let bytes = (batch.bytes().len() * world.network.body_scale) as u64;
                    let bandwidth = world.network.conditions.bandwidth.expect("an arena limits its links");
                    Duration::from_micros(bytes * 1000 / bandwidth) + self.costs.charge(batch) * SLOWNESS
                }
                None => Duration::ZERO,
            };
            self.batch_times.push(time);
        }
        self.delays.catch_up = self.delays.catch_up.max(self.batch_times[lag].iter().sum());
    }

    fn time_read(&mut self, world: &World) {
        let barriers = world.cores().map(|(_, core)| core.read_barrier().map(|barrier| barrier.sequence()).unwrap_or_default());
        let current: Vec<SequenceNumber> = barriers.collect();
        // A view change may lower a barrier, and a repeated read then gets the lower one.
        let awaited = self.barriers.iter().zip(&current).map(|(first, now)| *first.min(now));
        let blocked = world.cores().zip(awaited).filter(|((_, core), barrier)| core.executed() < *barrier).count();
        if blocked > world.members().max_faulty() {
            self.read_wait += world.adversary_tick();
        } else {
            self.barriers = current;
            self.read_wait = Duration::ZERO;
        }
        self.delays.longest_read = self.delays.longest_read.max(self.read_wait);
    }
}

impl World {
    /// The timestamps of a client's unanswered requests, lowest first.
    pub(super) fn unanswered_of(&self, client: u32) -> impl Iterator<Item = Timestamp> {
        self.submitted_in.range((client, Timestamp(0))..(client + 1, Timestamp(0))).map(|((_, timestamp), _)| *timestamp)
    }
}
