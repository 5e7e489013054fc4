//! Searches for the schedule with which f liars delay correct clients the most (R18).
//!
//! A fixed strategy finds only the weakness that its author thought of. Here one adversary holds f keys and some clients, sees every
//! core, and follows a schedule of elementary moves. The search starts from random schedules, and mutates those that have done most harm.

mod adversary;
mod arena;
mod batches;
mod bounds;
mod measure;
mod moves;
mod mutate;
mod schedule;
#[cfg(test)]
mod tests;
mod trial;

pub use measure::Delays;

use crate::run::Outcome;
use arena::{Arena, Goal};
use bounds::Bounds;
use pbft_random::Rng;
use schedule::Schedule;
use std::cmp::Reverse;
use std::time::Duration;
use trial::Trial;

/// The number of schedules that one search tries. The first quarter are random.
const TRIALS: u32 = 160;
/// The number of schedules that are kept for mutation.
const PARENTS: usize = 6;

/// The result of a search for delay.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorstSchedule {
    /// The run of the worst schedule, with the events of the whole search.
    pub outcome: Outcome,
    /// The number of replicas.
    pub replicas: u32,
    /// The settings: `lan` or `wan`.
    pub profile: &'static str,
    /// The name of the harm that the search maximised.
    pub goal: &'static str,
    /// A description of the schedule, without the moves that add no harm.
    pub schedule: String,
    /// The delays under that schedule.
    pub delays: Delays,
    /// The delays if the same replicas are merely stopped.
    pub when_stopped: Delays,
    /// The specification's bound on [`Delays::longest_turn`], without the time for which correct replicas catch up.
    pub bound: Duration,
}

/// Runs one search. Any 26 consecutive seeds cover each goal with 4 and 7 replicas, in both profiles.
pub fn search_delay(seed: u64, verbose: bool) -> WorstSchedule {
    let arena = Arena::of_seed(seed);
    let mut search = Search { arena, events: 0 };
    let found = search.explore(&mut Rng::new(seed), TRIALS);
    let worst = arena.run(search.shrink(found).schedule, verbose);
    let stopped = search.run(Schedule { rules: Vec::new(), ..worst.schedule });
    WorstSchedule {
        outcome: Outcome { seed, events: search.events, ..worst.outcome },
        replicas: arena.replicas,
        profile: if arena.is_wide_area { "wan" } else { "lan" },
        goal: arena.goal.name(),
        schedule: format!("{:?}", worst.schedule),
        delays: worst.delays,
        when_stopped: stopped.delays,
        bound: Bounds::of(arena).turn,
    }
}

impl Arena {
    fn of_seed(seed: u64) -> Self {
        let seed = seed % 26;
        if seed >= 20 {
            let goal = if seed < 24 { Goal::Clients } else { Goal::Turn };
            let replicas = if seed.is_multiple_of(2) { 4 } else { 7 };
            return Self { goal, replicas, is_wide_area: matches!(seed, 22 | 23), needs_fast_links: true };
        }
        let goal = [Goal::Turn, Goal::Queue, Goal::Read, Goal::Views, Goal::PaddedQueue][(seed % 5) as usize];
        Self { goal, replicas: if seed % 10 < 5 { 4 } else { 7 }, is_wide_area: seed >= 10, needs_fast_links: false }
    }
}

impl Goal {
    const fn name(self) -> &'static str {
        match self {
            Self::Turn => "turn",
            Self::Queue => "queue",
            Self::Read => "read",
            Self::Views => "views",
            Self::PaddedQueue => "padded-queue",
            Self::Clients => "clients",
        }
    }
}

struct Search {
    arena: Arena,
    events: u64,
}

impl Search {
    fn run(&mut self, schedule: Schedule) -> Trial {
        let trial = self.arena.estimate(schedule);
        self.events += trial.outcome.events;
        trial
    }

    fn harm(&self, trial: &Trial) -> u128 {
        match self.arena.goal {
            _ if trial.outcome.violation.is_some() => u128::MAX,
            Goal::Turn => trial.delays.longest_turn.as_millis(),
            Goal::Queue | Goal::PaddedQueue => trial.delays.slowest_request.as_millis(),
            Goal::Read => trial.delays.longest_read.as_millis(),
            Goal::Views => trial.delays.deposed.into(),
            Goal::Clients => trial.delays.longest_watch.as_millis(),
        }
    }

    /// Returns the most harmful schedule that it meets, or the first that violates an invariant.
    fn explore(&mut self, rng: &mut Rng, trials: u32) -> Trial {
        let mut parents: Vec<Trial> = Vec::new();
        for number in 0..trials {
            let schedule = self.next_schedule(rng, if number < trials / 4 { &[] } else { &parents });
            let trial = self.run(schedule);
            if trial.outcome.violation.is_some() {
                return trial;
            }
            // A schedule replaces an equally harmful one, so that the search crosses plateaus and the parents stay different.
            parents.retain(|parent| self.harm(parent) != self.harm(&trial));
            parents.push(trial);
            parents.sort_by_key(|parent| Reverse(self.harm(parent)));
            parents.truncate(PARENTS);
        }
        parents.swap_remove(0)
    }

    fn next_schedule(&self, rng: &mut Rng, parents: &[Trial]) -> Schedule {
        loop {
            let mut schedule = match rng.choose(parents) {
                Some(parent) if rng.percent(85) => parent.schedule.clone(),
                _ => Schedule::draw(rng, self.arena),
            };
            for _ in 0..rng.between(1, 3) {
                schedule.mutate(rng, self.arena.goal);
            }
            schedule.machines.has_fast_links |= self.arena.needs_fast_links;
            if !schedule.pads() || matches!(self.arena.goal, Goal::Turn | Goal::PaddedQueue | Goal::Clients) {
                return schedule;
            }
        }
    }

    /// Removes moves for as long as the harm stays.
    fn shrink(&mut self, trial: Trial) -> Trial {
        for schedule in trial.schedule.simplifications() {
            let simpler = self.run(schedule);
            if self.harm(&simpler) >= self.harm(&trial) {
                return self.shrink(simpler);
            }
        }
        trial
    }
}
