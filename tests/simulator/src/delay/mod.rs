//! Searches for the schedule with which f liars delay correct clients the most, or leave them the least throughput (R18).
//!
//! A fixed strategy finds only the weakness that its author thought of. Here one adversary holds f keys and some clients, sees every
//! core, and follows a schedule of elementary moves. The search starts from known attacks and random schedules, and mutates those that have done most harm.

mod adversary;
mod arena;
mod batches;
mod bounds;
mod measure;
mod moves;
mod mutate;
mod openings;
mod schedule;
#[cfg(test)]
mod tests;
mod trial;
mod votes;

pub use measure::{Delays, Throughput};

use crate::run::Outcome;
use arena::{Arena, Goal};
use bounds::Bounds;
use measure::WINDOW;
use pbft_crypto::seeded::Rng;
use schedule::Schedule;
use std::cmp::Reverse;
use std::time::Duration;
use trial::Trial;

/// The number of schedules that one search tries. The first quarter are openings, or random.
const TRIALS: u32 = 64;
/// The same with closed-loop clients, whose trials last for a whole round of primaries.
const CLOSED_LOOP_TRIALS: u32 = 16;
/// The length of the run that measures the worst schedule for closed-loop clients.
const LONG_RUN: Duration = Duration::from_mins(10);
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
    /// Whether the links have 1 Gbit/s (`lan`) or 100 Mbit/s (`wan`), and not just `network.min_bandwidth`.
    pub has_fast_links: bool,
    /// The name of the harm that the search maximised.
    pub goal: &'static str,
    /// A description of the schedule.
    pub schedule: String,
    /// The delays under that schedule.
    pub delays: Delays,
    /// The delays if the same replicas are merely stopped.
    pub when_stopped: Delays,
    /// The throughput in percent of that with the liars stopped, if that was the goal.
    pub share: Option<Throughput>,
    /// The specification's bound on [`Delays::longest_turn`], without the time for which correct replicas catch up.
    pub bound: Duration,
}

/// Runs one search. Any 32 consecutive seeds cover each goal with 4 and 7 replicas, in both profiles.
pub fn search_delay(seed: u64, verbose: bool) -> WorstSchedule {
    let arena = Arena::of_seed(seed);
    let mut search = Search { arena, events: 0 };
    let is_closed_loop = arena.goal.is_closed_loop();
    let found = search.explore(&mut Rng::new(seed), if is_closed_loop { CLOSED_LOOP_TRIALS } else { TRIALS });
    let schedule = if is_closed_loop { found.schedule } else { search.shrink(found).schedule };
    let worst = arena.run(schedule, if arena.goal == Goal::Throughput { LONG_RUN } else { arena.round() * 2 }, verbose);
    let stopped = arena.run(Schedule { rules: Vec::new(), ..worst.schedule }, WINDOW, false);
    let share = (arena.goal == Goal::Throughput).then(|| worst.throughput.share_of(stopped.throughput));
    let violation = worst.outcome.violation.clone().or_else(|| bounds::check_share(share?, &worst.schedule));
    WorstSchedule {
        outcome: Outcome { seed, events: search.events, violation, ..worst.outcome },
        replicas: arena.replicas,
        profile: if arena.is_wide_area { "wan" } else { "lan" },
        has_fast_links: arena.has_fast_links,
        goal: arena.goal.name(),
        schedule: format!("{:?}", worst.schedule),
        delays: worst.delays,
        when_stopped: stopped.delays,
        share,
        bound: Bounds::of(arena, &worst.schedule, worst.delays.highest_timeout).turn,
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
            // The bound allows for the execution of costly requests, so they would hide all other means.
            Goal::Turn | Goal::SteadyTurn => {
                trial.delays.longest_turn.saturating_sub(bounds::execution_time(&trial.schedule)).as_millis()
            }
            // A trial is short. A liar that it leaves avoided is skipped for minutes, and does little harm in the long run.
            Goal::Throughput => {
                let unavoided = u128::from(self.arena.liars() - trial.avoided_liars);
                (unavoided << 64) + u128::from(u64::MAX - trial.late_answers)
            }
            Goal::Queue => trial.delays.slowest_request.as_millis(),
            Goal::Read => trial.delays.longest_read.as_millis(),
            Goal::Views => trial.delays.deposed.into(),
            Goal::Clients => trial.delays.longest_watch.as_millis(),
        }
    }

    /// Returns the most harmful schedule that it meets, or the first that violates an invariant.
    fn explore(&mut self, rng: &mut Rng, trials: u32) -> Trial {
        let mut parents: Vec<Trial> = Vec::new();
        let mut openings = if self.arena.liars() > 0 { openings::all() } else { Vec::new() };
        openings.retain(|opening| self.allows(opening));
        for number in 0..trials {
            let schedule =
                openings.pop().unwrap_or_else(|| self.next_schedule(rng, if number < trials / 4 { &[] } else { &parents }));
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
            if self.allows(&schedule) {
                return schedule;
            }
        }
    }

    /// Padding is load, under which a queue or a read may wait for any time, and views may fail.
    fn allows(&self, schedule: &Schedule) -> bool {
        !schedule.pads() || !matches!(self.arena.goal, Goal::Queue | Goal::Read | Goal::Views)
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
