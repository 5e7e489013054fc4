//! The schedules with which each search for a liar's harm begins. Each is an attack that the pacemaker's design invites.

use super::schedule::{Audience, Content, Move, Rule, Schedule, Trigger};

const FULL_BATCH: Content = Content::Junk { requests: 2, bytes: 2_090_000 };
const SERVE_ALL: Move = propose(Content::Oldest(256), 1, Audience::All);
/// The backups count the first wait from the view change, so a liar that wants no strike serves once as soon as it leads.
const SERVE_AT_ONCE: (Trigger, &[Move]) = (Trigger::InOffice(2), &[SERVE_ALL]);

const fn propose(content: Content, count: u32, to: Audience) -> Move {
    Move::Propose { content, count, skip: 0, to }
}

fn schedule<const N: usize>(rules: [(Trigger, &[Move]); N]) -> Schedule {
    let rules = rules.into_iter().map(|(trigger, moves)| Rule { trigger, moves: moves.to_vec() }).collect();
    Schedule { requests_at: 1, rules, ..Schedule::default() }
}

/// Pads, and serves the clients before the backups would find the view slow.
pub fn pad_just_in_time() -> Schedule {
    let padding = propose(Content::Junk { requests: 1, bytes: 64 << 10 }, 1, Audience::All);
    schedule([SERVE_AT_ONCE, (Trigger::Every(35), &[padding, SERVE_ALL])])
}

/// Serves them at the last moment for that, and has correct replicas skipped if enough others avoid them.
fn delay_and_avoid() -> Schedule {
    schedule([(Trigger::BeforeDeadline(56), &[SERVE_ALL]), (Trigger::At(1), &[Move::Avoid { first: 0, to: Audience::All }])])
}

/// Serves the clients just before the backups' patience ends.
fn exhaust_patience() -> Schedule {
    schedule([(Trigger::BeforeDeadline(6), &[SERVE_ALL])])
}

/// Opens its view as late as it may, and proposes nothing.
pub fn censor() -> Schedule {
    Schedule { new_view_delay: 90, ..schedule([(Trigger::Every(5), &[propose(Content::Null, 1, Audience::All)])]) }
}

/// Commits full batches without f replicas for a term, and then abstains, so that the next primary needs those replicas.
pub fn leave_behind_and_abstain() -> Schedule {
    let most = Audience::AllBut(1);
    schedule([
        (Trigger::InOffice(1), &[Move::VoteTo(most)]),
        SERVE_AT_ONCE,
        (Trigger::Every(35), &[propose(Content::Oldest(256), 1, most)]),
        (Trigger::InOffice(560), &[propose(FULL_BATCH, 16, most)]),
        (Trigger::OutOfOffice(1), &[Move::VoteTo(Audience::Nobody)]),
        (Trigger::Every(3), &[Move::Trickle { to: Audience::All }]),
    ])
}

/// The same at the start of its view, without serving anybody.
pub fn leave_behind_and_censor() -> Schedule {
    let most = Audience::AllBut(0);
    schedule([
        (Trigger::InOffice(1), &[Move::VoteTo(most)]),
        (Trigger::Every(10), &[propose(FULL_BATCH, 4, most)]),
        (Trigger::BeforeDeadline(20), &[Move::VoteTo(Audience::Nobody)]),
    ])
}

/// Leaves costly work and resigns, so that the next primary looks slow.
fn frame_successor() -> Schedule {
    let leftovers = [propose(Content::Costly, 16, Audience::All), Move::Resign];
    Schedule {
        backdates: true,
        ..schedule([SERVE_AT_ONCE, (Trigger::Every(35), &[SERVE_ALL]), (Trigger::InOffice(560), &leftovers)])
    }
}

/// Ends each of its views at once with a wish, which earns no strike, so that the following terms are short.
fn shorten_terms() -> Schedule {
    schedule([(Trigger::InOffice(2), &[SERVE_ALL, Move::Wish { ahead: 1, to: Audience::All }])])
}

pub fn all() -> Vec<Schedule> {
    vec![
        pad_just_in_time(),
        delay_and_avoid(),
        exhaust_patience(),
        censor(),
        leave_behind_and_abstain(),
        leave_behind_and_censor(),
        frame_successor(),
        shorten_terms(),
    ]
}
