//! The seeded workloads of the versions from 3 on.

use super::recorder::{CLIENTS, Recorder, genesis};
use super::{accounts, data};
use crate::kv::tests::version_2::SECOND;
use crate::kv::*;
use pbft_chunkmap::Sizes;
use pbft_crypto::seeded::Rng;
use pbft_message::Amendment;

/// The forms that `data::operation` lacks.
fn conditional_write(rng: &mut Rng, revision: u64) -> Vec<u8> {
    let relation = rng.pick(&[Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater]);
    let number = rng.pick(&[0, 1, revision / 2]);
    let key = data::key(rng);
    match rng.below(3) {
        0 => {
            let choices = [Expected::Absent, Expected::ModRevision(number), Expected::Value(data::value(rng).into())];
            Operation::compare_and_swap(key, rng.choose(&choices).unwrap().clone(), "swapped").encode()
        }
        1 => {
            let target = rng.pick(&[Target::Version, Target::CreateRevision, Target::ModRevision])(number);
            let compare = vec![Compare::new(&key, relation, target)];
            Operation::Transaction { compare, success: vec![Step::delete(&key)], failure: vec![Step::get(&key)] }.encode()
        }
        _ => {
            let operand = rng.pick(&[Operand::Lease, Operand::CreateRevision, Operand::ModRevision])(number.cast_signed());
            let conditions = vec![Condition { keys: data::keys(rng), relation, operand }];
            let inner = Transaction { conditions, success: vec![Action::Put(Put::new(&key, "nested"))], failure: Vec::new() };
            let read = Action::Range(Range { create_revisions: (number, revision), ..Range::new(KeyRange::prefix(&key)) });
            Command::Transaction(vec![Transaction { success: vec![Action::Nested(1), read], ..Transaction::default() }, inner])
                .encode()
        }
    }
}

/// Mostly lets a moment pass. Sometimes there is an outage, or the clocks run far ahead or are set back.
fn pass_time(recorder: &mut Recorder, rng: &mut Rng) {
    match rng.below(100) {
        0 => recorder.time += 500 * SECOND,
        1..3 => recorder.time -= 500 * SECOND,
        3..6 => recorder.time += 25 * SECOND,
        _ => recorder.time += rng.pick(&[1, 1000, SECOND / 2, SECOND]),
    }
    if recorder.executor.next_deadline().is_some_and(|deadline| deadline <= recorder.time) {
        recorder.report_clocks();
    }
}

/// Runs random requests. `access_percent` of their commands concern users, authors, joint writes and leases.
pub fn run_random(recorder: &mut Recorder, rng: &mut Rng, requests: usize, access_percent: u64) {
    let mut pending = None;
    for _ in 0..requests {
        pass_time(recorder, rng);
        let client = rng.below(CLIENTS.into()) as u8;
        let login = accounts::login(rng).filter(|_| recorder.policy_revision > 0);
        let draw = |_| {
            let bytes = if rng.percent(access_percent) {
                accounts::command(rng, pending.as_deref(), recorder.time).encode()
            } else if rng.percent(10) {
                conditional_write(rng, recorder.revision)
            } else {
                data::operation(rng, recorder.revision, recorder.time)
            };
            Command::decode(&bytes).map_or(bytes, |command| Invocation { login: login.clone(), command }.encode())
        };
        let operations: Vec<Vec<u8>> = (0..20).map(draw).collect();
        for body in recorder.run(client, &operations) {
            let cursor = Cursor { revision: recorder.revision.saturating_sub(3), index: 0 };
            match body {
                ResponseBody::JointWrite(write) => pending = Some(write),
                ResponseBody::Rights(rights) => recorder.query(client, Query::EventsUnder(cursor, rights.version)),
                ResponseBody::Done => recorder.query(client, Query::Events(cursor)),
                _ => {}
            }
        }
        if recorder.policy_revision > 0 && rng.percent(8) {
            recorder.edit_policy(&[accounts::policy_edit(rng)]);
        }
    }
}

pub fn without_accounts(version: u32, sizes: Sizes, seed: u64) -> Recorder {
    let mut recorder = Recorder::new(genesis(version, 6 << 20), sizes);
    run_random(&mut recorder, &mut Rng::new(seed), 150, 5);
    recorder
}

pub fn with_accounts(version: u32) -> Recorder {
    let mut genesis = genesis(version, 6 << 20);
    genesis.require_accounts();
    let mut recorder = Recorder::new(genesis, Sizes::TINY);
    recorder.edit_policy(&accounts::policy());
    run_random(&mut recorder, &mut Rng::new(3), 500, 50);
    recorder
}

pub fn migrated(versions: &[u32]) -> Recorder {
    let mut rng = Rng::new(4);
    let mut recorder = Recorder::new(genesis(1, 6 << 20), Sizes::TINY);
    run_random(&mut recorder, &mut rng, 30, 5);
    for service in versions {
        recorder.amend(Amendment::Versions { protocol: 2, service: *service });
        run_random(&mut recorder, &mut rng, 30, 5);
    }
    recorder.edit_policy(&accounts::policy());
    run_random(&mut recorder, &mut rng, 30, 30);
    recorder
}

/// Writes enough for chunks of the standard sizes to be sealed, merged and cleaned.
pub fn bulk_writes(version: u32) -> Recorder {
    let mut rng = Rng::new(5);
    let mut recorder = Recorder::new(genesis(version, 64 << 20), Sizes::STANDARD);
    for _ in 0..60 {
        recorder.time += SECOND;
        recorder.commands(0, (0..400).map(|_| Put::new(format!("{:0200}", rng.below(3000)), [1; 4000]).into()));
    }
    recorder
}
