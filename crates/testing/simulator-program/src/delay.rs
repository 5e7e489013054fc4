//! The result of one search of `pbft-sim --delay`. All times are simulated.

use pbft_simulator::{Delays, WorstSchedule};
use serde::Serialize;
use std::fmt;

#[derive(Clone, Debug, Serialize)]
pub struct Search {
    seed: u64,
    replicas: u32,
    profile: &'static str,
    goal: &'static str,
    turn_bound_s: f64,
    schedule: String,
    lying: Figures,
    stopped: Figures,
}

#[derive(Clone, Debug, Serialize)]
struct Figures {
    answered: u64,
    requests_per_s: f64,
    slowest_request_s: f64,
    longest_turn_s: f64,
    longest_read_s: f64,
    correct_primaries_replaced: u32,
}

impl From<&WorstSchedule> for Search {
    fn from(worst: &WorstSchedule) -> Self {
        Self {
            seed: worst.outcome.seed,
            replicas: worst.replicas,
            profile: worst.profile,
            goal: worst.goal,
            turn_bound_s: worst.bound.as_secs_f64(),
            schedule: worst.schedule.clone(),
            lying: Figures::from(worst.delays),
            stopped: Figures::from(worst.when_stopped),
        }
    }
}

impl From<Delays> for Figures {
    fn from(delays: Delays) -> Self {
        Self {
            answered: delays.answered,
            requests_per_s: delays.answered as f64 / delays.slowest_request.as_secs_f64().max(1e-9),
            slowest_request_s: delays.slowest_request.as_secs_f64(),
            longest_turn_s: delays.longest_turn.as_secs_f64(),
            longest_read_s: delays.longest_read.as_secs_f64(),
            correct_primaries_replaced: delays.deposed,
        }
    }
}

impl fmt::Display for Search {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, replicas, profile, goal, turn_bound_s, schedule, lying, stopped } = self;
        writeln!(
            formatter,
            "search {seed}: {replicas} replicas, profile {profile}, goal {goal}; a turn may take {turn_bound_s} s"
        )?;
        writeln!(formatter, "  worst schedule: {lying}")?;
        writeln!(formatter, "  liars stopped:  {stopped}")?;
        writeln!(formatter, "  {schedule}")
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { answered, requests_per_s, slowest_request_s, longest_turn_s, longest_read_s, correct_primaries_replaced } = self;
        write!(formatter, "{answered} answers in {slowest_request_s:.2} s ({requests_per_s:.1}/s), ")?;
        write!(formatter, "longest turn {longest_turn_s:.2} s, longest read {longest_read_s:.2} s, ")?;
        write!(formatter, "correct primaries replaced: {correct_primaries_replaced}")
    }
}
