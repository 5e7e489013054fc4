//! The result of one search of `pbft-sim --delay`. All times are simulated.

use pbft_simulator::{Delays, WorstSchedule};
use serde::Serialize;
use std::fmt;

#[derive(Clone, Debug, Serialize)]
pub struct Search {
    seed: u64,
    replicas: u32,
    profile: &'static str,
    fast_links: bool,
    goal: &'static str,
    turn_bound_s: f64,
    schedule: String,
    lying: Figures,
    stopped: Figures,
    #[serde(skip_serializing_if = "Option::is_none")]
    throughput: Option<Share>,
}

/// The throughput in percent of that with the liars stopped.
#[derive(Clone, Debug, Serialize)]
struct Share {
    ten_minutes_percent: u64,
    worst_two_minutes_percent: u64,
}

#[derive(Clone, Debug, Serialize)]
struct Figures {
    answered: u64,
    slowest_request_s: f64,
    longest_turn_s: f64,
    longest_read_s: f64,
    highest_timeout_s: f64,
    correct_primaries_replaced: u32,
}

impl From<&WorstSchedule> for Search {
    fn from(worst: &WorstSchedule) -> Self {
        Self {
            seed: worst.outcome.seed,
            replicas: worst.replicas,
            profile: worst.profile,
            fast_links: worst.has_fast_links,
            goal: worst.goal,
            turn_bound_s: worst.bound.as_secs_f64(),
            schedule: worst.schedule.clone(),
            lying: Figures::from(worst.delays),
            stopped: Figures::from(worst.when_stopped),
            throughput: worst
                .share
                .map(|share| Share { ten_minutes_percent: share.overall, worst_two_minutes_percent: share.worst_window }),
        }
    }
}

impl From<Delays> for Figures {
    fn from(delays: Delays) -> Self {
        Self {
            answered: delays.answered,
            slowest_request_s: delays.slowest_request.as_secs_f64(),
            longest_turn_s: delays.longest_turn.as_secs_f64(),
            longest_read_s: delays.longest_read.as_secs_f64(),
            highest_timeout_s: delays.highest_timeout.as_secs_f64(),
            correct_primaries_replaced: delays.deposed,
        }
    }
}

impl fmt::Display for Search {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, replicas, profile, fast_links, goal, turn_bound_s, schedule, lying, stopped, throughput } = self;
        let links = if *fast_links { "fast" } else { "slow" };
        writeln!(
            formatter,
            "search {seed}: {replicas} replicas, profile {profile}, {links} links, goal {goal}; a turn may take {turn_bound_s} s"
        )?;
        writeln!(formatter, "  worst schedule: {lying}")?;
        writeln!(formatter, "  liars stopped:  {stopped}")?;
        if let Some(Share { ten_minutes_percent: overall, worst_two_minutes_percent: worst }) = throughput {
            writeln!(formatter, "  throughput:     {overall} % over ten minutes, {worst} % over the worst two")?;
        }
        writeln!(formatter, "  {schedule}")
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { answered, slowest_request_s, longest_turn_s, longest_read_s, highest_timeout_s, correct_primaries_replaced } =
            self;
        write!(formatter, "{answered} answers after waiting {slowest_request_s:.2} s in all, ")?;
        write!(formatter, "longest turn {longest_turn_s:.2} s, longest read {longest_read_s:.2} s, ")?;
        write!(formatter, "highest timeout {highest_timeout_s:.1} s, correct primaries replaced: {correct_primaries_replaced}")
    }
}
