//! Draws schedules at random, and changes them in small steps.

use super::arena::{Arena, Goal};
use super::schedule::{Audience, Content, HOSTILE_CLIENTS, Machines, Move, Rule, Schedule, TICKS_PER_TIMEOUT, Trigger};
use pbft_crypto::seeded::Rng;

const MAX_RULES: usize = 6;
const MAX_MOVES: usize = 4;

impl Schedule {
    pub fn draw(rng: &mut Rng, arena: Arena) -> Self {
        Self {
            first_liar: if rng.percent(85) { 0 } else { rng.below(arena.replicas.into()) as u32 },
            new_view_delay: 0,
            requests_at: draw_tick(rng),
            abstains_at: rng.percent(50).then(|| draw_tick(rng)),
            backdates: rng.percent(50),
            machines: draw_machines(rng, arena.goal),
            rules: (0..rng.between(1, 2)).map(|_| draw_rule(rng, arena.goal)).collect(),
        }
    }

    pub fn mutate(&mut self, rng: &mut Rng, goal: Goal) {
        let rule_count = self.rules.len();
        let index = rng.index(rule_count);
        let rule = &mut self.rules[index];
        let position = rng.index(rule.moves.len());
        match rng.below(18) {
            0 => self.new_view_delay = rng.below((TICKS_PER_TIMEOUT * 2).into()) as u32,
            1 | 2 if rule_count < MAX_RULES => self.rules.push(draw_rule(rng, goal)),
            3 if rule_count > 1 => _ = self.rules.remove(index),
            4 | 5 if rule.moves.len() < MAX_MOVES => rule.moves.insert(rng.index(rule.moves.len() + 1), draw_move(rng, goal)),
            6 if rule.moves.len() > 1 => _ = rule.moves.remove(position),
            7 | 8 => rule.trigger = draw_trigger(rng),
            9 => rule.moves[position] = draw_move(rng, goal),
            10 => self.requests_at = draw_tick(rng),
            11 => self.abstains_at = rng.percent(70).then(|| draw_tick(rng)),
            12 => self.backdates = !self.backdates,
            13 => self.machines = draw_machines(rng, goal),
            _ => mutate_move(&mut rule.moves[position], rng),
        }
    }
}

fn mutate_move(one: &mut Move, rng: &mut Rng) {
    match one {
        Move::Propose { content, .. } if rng.percent(30) => *content = draw_content(rng),
        Move::Propose { skip, .. } if rng.percent(30) => *skip = draw_skip(rng),
        Move::Propose { count, .. } | Move::Serve { count, .. } if rng.percent(50) => *count = draw_count(rng),
        Move::Submit { content, .. } if rng.percent(50) => *content = draw_own_requests(rng),
        Move::WithholdCheckpoints | Move::Resign => {}
        Move::Propose { to, .. }
        | Move::FillInterval { to }
        | Move::Announce { to }
        | Move::VoteTo(to)
        | Move::Relay { to, .. }
        | Move::Submit { to, .. }
        | Move::Boast { to }
        | Move::Serve { to, .. }
        | Move::Trickle { to }
        | Move::Wish { to, .. }
        | Move::Avoid { to, .. }
        | Move::AskForNextView { to }
        | Move::DelayLinks { to } => *to = draw_audience(rng),
    }
}

/// Throughput is compared with that of the same machines beside stopped liars, so all its schedules have the same.
fn draw_machines(rng: &mut Rng, goal: Goal) -> Machines {
    if goal == Goal::Throughput {
        return Machines::default();
    }
    Machines { slow: rng.percent(25).then(|| rng.below(5) as u32), stalling: rng.percent(15).then(|| rng.below(5) as u32) }
}

fn draw_rule(rng: &mut Rng, goal: Goal) -> Rule {
    Rule { trigger: draw_trigger(rng), moves: (0..rng.between(1, 2)).map(|_| draw_move(rng, goal)).collect() }
}

fn draw_tick(rng: &mut Rng) -> u32 {
    rng.pick(&[1, 1, 5, 20, 60, 90, 560])
}

fn draw_count(rng: &mut Rng) -> u32 {
    rng.pick(&[1, 1, 1, 4, 16, 128])
}

fn draw_trigger(rng: &mut Rng) -> Trigger {
    match rng.below(13) {
        0 | 1 => Trigger::BeforeDeadline(rng.pick(&[2, 3, 6, 20, 53, 56])),
        5 | 6 => Trigger::InOffice(draw_tick(rng)),
        7 => Trigger::OutOfOffice(draw_tick(rng)),
        2 | 3 => Trigger::At(draw_tick(rng)),
        4 => Trigger::AfterStatus,
        _ => Trigger::Every(rng.pick(&[1, 2, 3, 5, 10, 20, 30, 45, 90, 100, 400])),
    }
}

fn draw_move(rng: &mut Rng, goal: Goal) -> Move {
    let to = draw_audience(rng);
    // Floods of clients and slow links would lower the throughput without a liar too.
    let has_helpers = goal != Goal::Throughput;
    if goal == Goal::Clients || (has_helpers && rng.percent(4)) {
        return Move::Submit { client: rng.below(HOSTILE_CLIENTS.into()) as u32, content: draw_own_requests(rng), to };
    }
    match rng.below(28) {
        0 => Move::FillInterval { to },
        1 => Move::Announce { to },
        2 | 10 => Move::VoteTo(to),
        3 => Move::Relay { content: Content::Junk { requests: rng.pick(&[1, 16]), bytes: rng.pick(&[1, 2 << 10]) }, to },
        4 => Move::Wish { ahead: rng.pick(&[1, 1, 2, 3, 100]), to },
        5 => Move::AskForNextView { to },
        6 if has_helpers => Move::DelayLinks { to },
        7 => Move::WithholdCheckpoints,
        8 => Move::Boast { to },
        9 => Move::Serve { count: draw_count(rng), to },
        11 => Move::Trickle { to },
        12 => Move::Avoid { first: rng.below(5) as u32, to },
        13 => Move::Resign,
        _ => Move::Propose { content: draw_content(rng), count: draw_count(rng), skip: draw_skip(rng), to },
    }
}

fn draw_skip(rng: &mut Rng) -> u32 {
    rng.pick(&[0, 0, 0, 0, 0, 1, 1, 8, 150])
}

fn draw_content(rng: &mut Rng) -> Content {
    match rng.below(18) {
        0..=2 => Content::Null,
        3..=6 => Content::Oldest(rng.pick(&[1, 1, 8, 256])),
        7 => Content::Newest,
        8 => Content::AllButVictim,
        9 => Content::Replay,
        _ => draw_own_requests(rng),
    }
}

/// The sizes cover each way in which a request is relayed (R24). The largest fill a batch.
fn draw_own_requests(rng: &mut Rng) -> Content {
    match rng.below(8) {
        0 | 1 => Content::Costly,
        2..=4 => Content::Junk { requests: rng.pick(&[1, 16, 256]), bytes: rng.pick(&[1, 1 << 10, 1 << 10, 15 << 10]) },
        5 => Content::Junk { requests: rng.pick(&[1, 2]), bytes: rng.pick(&[64 << 10, 1 << 20]) },
        _ => Content::Junk { requests: 2, bytes: 2_090_000 },
    }
}

fn draw_audience(rng: &mut Rng) -> Audience {
    match rng.below(11) {
        7 => Audience::Nobody,
        0 => Audience::Only(rng.below(5) as u32),
        1 | 4 => Audience::AllBut(rng.below(5) as u32),
        2 => Audience::AllButMostImpatient,
        3 => Audience::Primary,
        5 | 6 => Audience::Backups,
        _ => Audience::All,
    }
}
