//! Draws schedules at random, and changes them in small steps.

use super::schedule::{Audience, Content, Move, Rule, Schedule, TICKS_PER_TIMEOUT, Trigger};
use pbft_random::Rng;

const MAX_RULES: usize = 4;
const MAX_MOVES: usize = 4;

impl Schedule {
    pub fn draw(rng: &mut Rng, replicas: u32) -> Self {
        let first_liar = if rng.percent(70) { 0 } else { rng.below(replicas.into()) as u32 };
        let rules = (0..rng.between(1, 2)).map(|_| draw_rule(rng)).collect();
        Self { first_liar, new_view_delay: 0, rules }
    }

    pub fn mutate(&mut self, rng: &mut Rng) {
        let rule_count = self.rules.len();
        let index = rng.index(rule_count);
        let rule = &mut self.rules[index];
        let position = rng.index(rule.moves.len());
        match rng.below(12) {
            0 => self.new_view_delay = rng.below(TICKS_PER_TIMEOUT.into()) as u32,
            1 | 2 if rule_count < MAX_RULES => self.rules.push(draw_rule(rng)),
            3 if rule_count > 1 => _ = self.rules.remove(index),
            4 | 5 if rule.moves.len() < MAX_MOVES => rule.moves.insert(rng.index(rule.moves.len() + 1), draw_move(rng)),
            6 if rule.moves.len() > 1 => _ = rule.moves.remove(position),
            7 | 8 => rule.trigger = draw_trigger(rng),
            9 => rule.moves[position] = draw_move(rng),
            _ => mutate_move(&mut rule.moves[position], rng),
        }
    }
}

fn mutate_move(one: &mut Move, rng: &mut Rng) {
    match one {
        Move::Propose { content, .. } if rng.percent(40) => *content = draw_content(rng),
        Move::Propose { skip, .. } if rng.percent(60) => *skip = draw_skip(rng),
        Move::Propose { to, .. }
        | Move::FillInterval { to }
        | Move::Announce { to }
        | Move::VoteTo(to)
        | Move::Relay { to, .. }
        | Move::Suspect { to }
        | Move::AskForNextView { to }
        | Move::DelayLinks { to } => *to = draw_audience(rng),
    }
}

fn draw_rule(rng: &mut Rng) -> Rule {
    Rule { trigger: draw_trigger(rng), moves: (0..rng.between(1, 2)).map(|_| draw_move(rng)).collect() }
}

fn draw_trigger(rng: &mut Rng) -> Trigger {
    if rng.percent(35) {
        Trigger::BeforeDeadline(rng.pick(&[2, 3, 6, 20]))
    } else {
        Trigger::Every(rng.pick(&[1, 2, 3, 5, 10, 20, 30, 45, 100, 400]))
    }
}

fn draw_move(rng: &mut Rng) -> Move {
    let to = draw_audience(rng);
    match rng.below(16) {
        0 => Move::FillInterval { to },
        1 => Move::Announce { to },
        2 => Move::VoteTo(to),
        3 => Move::Relay { content: Content::Junk { requests: rng.pick(&[1, 16]), bytes: rng.pick(&[1, 2 << 10]) }, to },
        4 => Move::Suspect { to },
        5 => Move::AskForNextView { to },
        6 => Move::DelayLinks { to },
        _ => Move::Propose { content: draw_content(rng), skip: draw_skip(rng), to },
    }
}

fn draw_skip(rng: &mut Rng) -> u32 {
    rng.pick(&[0, 0, 0, 0, 0, 1, 1, 8, 150])
}

fn draw_content(rng: &mut Rng) -> Content {
    match rng.below(12) {
        0..=2 => Content::Null,
        3..=6 => Content::Oldest(rng.pick(&[1, 1, 8, 256])),
        7 => Content::Newest,
        8 => Content::AllButVictim,
        9 => Content::Replay,
        10 => Content::Junk { requests: rng.pick(&[1, 16]), bytes: 1 },
        _ => Content::Junk { requests: rng.pick(&[1, 2]), bytes: rng.pick(&[64 << 10, 1 << 20]) },
    }
}

fn draw_audience(rng: &mut Rng) -> Audience {
    match rng.below(10) {
        0 => Audience::Only(rng.below(5) as u32),
        1 => Audience::AllBut(rng.below(5) as u32),
        2 => Audience::AllButMostImpatient,
        3 => Audience::Primary,
        _ => Audience::All,
    }
}
