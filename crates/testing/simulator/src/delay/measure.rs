//! Measures the harm that a schedule does, from the side of the clients.

use super::arena::{BYSTANDER, SLOWNESS, VICTIM};
use crate::world::World;
use crate::world::costs::CostMeter;
use pbft_message::{SequenceNumber, Timestamp, View};
use std::time::Duration;

/// The delays that correct clients met in one run. They send all their requests at once, and each ends with f + 1 replies.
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
    /// The number of correct primaries that were replaced.
    pub deposed: u32,
    /// The highest timeout of a correct replica.
    pub(crate) highest_timeout: Duration,
    /// The longest time for which a backup timed a client's turn, including those of hostile clients.
    pub(super) longest_watch: Duration,
    /// The most time that the slowest correct replica would have needed to fetch and execute what the fastest had executed.
    pub(super) catch_up: Duration,
}

#[derive(Default)]
pub struct Stopwatch {
    pub delays: Delays,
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
        let is_correct = |view: &u64| world.processes[world.members().primary(View(*view)).0 as usize].correct;
        let deposed = (0..world.entered_view().0).filter(is_correct).count() as u32;
        self.delays.deposed = self.delays.deposed.max(deposed);
        let timeouts = world.cores().map(|(_, core)| core.progress().timeout);
        self.delays.highest_timeout = timeouts.fold(self.delays.highest_timeout, Duration::max);
    }

    fn time_requests(&mut self, world: &World) {
        let answered = world.clients.iter().map(|client| client.ended_calls).sum();
        if answered > self.delays.answered || !world.are_clients_done() {
            self.delays.slowest_request += world.adversary_tick();
        }
        self.delays.answered = answered;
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
                    world.plan.min_bandwidth.transmission_time(batch.bytes().len()) + self.costs.charge(batch) * SLOWNESS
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
