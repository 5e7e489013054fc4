//! Tests how batches repay debts of work, from version 6 on (R19).

use super::version_2::{Fixture, SECOND, delete, transaction};
use super::work::{error_of, sorts, with_large_value, with_large_value_in};
use crate::kv::*;
use pbft_message::Blobs;
use pbft_protocol::service::{Clock, ClockReading, Context, Quota, Reads};

/// Gives `batch` one batch after another, a millisecond apart. Returns the number of batches before the one in which it succeeds.
fn batches_until(fixture: &mut Fixture, mut batch: impl FnMut(&mut Fixture) -> bool) -> Option<usize> {
    (0..1000).position(|_| {
        fixture.context.sequence.0 += 1;
        fixture.context.time += 1000;
        batch(fixture)
    })
}

fn small_put() -> Command {
    Put::new("small", "").into()
}

#[test]
fn r19_a_few_batches_repay_the_debt_of_a_client_that_is_alone() {
    let mut fixture = with_large_value();
    assert!(fixture.run(sorts(149)).is_ok());
    assert_eq!(batches_until(&mut fixture, |fixture| error_of(fixture, 1, &sorts(1)).is_none()), Some(7));
}

#[test]
fn r19_only_time_repays_a_large_command_until_the_other_clients_have_left() {
    let mut fixture = with_large_value();
    assert!(fixture.run(sorts(149)).is_ok());
    assert_eq!(error_of(&mut fixture, 2, &small_put()), None);
    let mut fixture = fixture.restored();
    fixture.context.time += 300_000;
    assert!((0..20).all(|_| fixture.run(sorts(1)) == Err(StoreError::Busy)));
    fixture.context.time += SECOND;
    assert!(fixture.run(sorts(149)).is_ok());
    assert_eq!(batches_until(&mut fixture, |fixture| error_of(fixture, 1, &sorts(1)).is_none()), Some(7));
}

#[test]
fn r19_only_time_repays_a_large_command_while_its_client_reports_competition() {
    let mut fixture = with_large_value();
    assert!(fixture.run(sorts(149)).is_ok());
    assert_eq!(fixture.run(Command::Compete).map(|response| response.body), Ok(ResponseBody::Done));
    fixture.context.time += 300_000;
    assert!((0..20).all(|_| fixture.run(sorts(1)) == Err(StoreError::Busy)));
    fixture.context.time += SECOND;
    assert!(fixture.run(sorts(149)).is_ok());
    assert_eq!(batches_until(&mut fixture, |fixture| error_of(fixture, 1, &sorts(1)).is_none()), Some(7));
    assert_eq!(Fixture::of_version(5).run(Command::Compete), Err(StoreError::Unsupported));
}

#[test]
fn r19_a_read_only_client_may_report_competition_but_only_in_order() {
    let report = Command::Compete.encode();
    let fixture = Fixture::new();
    assert!(fixture.store.is_read(&report));
    assert!(!Fixture::of_version(5).store.is_read(&report));
    let unordered = fixture.store.read(fixture.context.client, &Blobs::new(&[report]), 1000);
    assert_eq!(unordered.results.len(), 0);
}

/// The number of batches of a millisecond each, out of 3,000, in which client 1 runs `command` while client 2 writes. Each run holds up
/// the next batch by `duration`.
fn runs_beside_a_writer(fixture: &mut Fixture, command: &Command, duration: u64) -> usize {
    let mut runs = 0;
    for _ in 0..3000 {
        fixture.context.sequence.0 += 1;
        fixture.context.time += 1000;
        let has_run = error_of(fixture, 1, command).is_none();
        assert_eq!(error_of(fixture, 2, &small_put()), None);
        if has_run {
            runs += 1;
            fixture.context.time += duration;
        }
    }
    runs
}

#[test]
#[ignore = "a long scenario"]
fn r19_large_commands_run_no_more_often_beside_a_writer_than_in_version_5() {
    for (count, duration) in [(17, 0), (40, 0), (149, 0), (149, 700_000)] {
        let runs = |version| runs_beside_a_writer(&mut with_large_value_in(version), &sorts(count), duration);
        assert_eq!(runs(NEWEST_STORE_VERSION), runs(5), "{count} sorts in {duration} microseconds");
    }
}

#[test]
fn r19_batches_let_leases_expire_no_faster_than_in_version_5() {
    let batches = |version| {
        let mut fixture = Fixture::of_version(version);
        for id in 1..=25_000 {
            fixture.run(Command::Grant { id, ttl: 2, sent: 0 }).unwrap();
        }
        batches_until(&mut fixture, |fixture| {
            let Context { sequence, time, .. } = fixture.context;
            fixture.store.observe_clock(ClockReading::Proposal { sequence, clock: time, agreed: time });
            fixture.store.advance_clock(2 * SECOND + 1, time);
            fixture.store.usage().unwrap().bytes == 0
        })
    };
    assert_eq!([5, NEWEST_STORE_VERSION].map(batches), [Some(20); 2]);
}

#[test]
fn r19_batches_repay_the_fitting_commands_of_a_client_that_still_owes_for_a_large_one() {
    let mut fixture = with_large_value();
    assert_eq!(error_of(&mut fixture, 1, &sorts(29)), None);
    for _ in 0..30 {
        assert_eq!(error_of(&mut fixture, 1, &sorts(10)), None);
        assert_eq!(error_of(&mut fixture, 2, &small_put()), None);
        fixture = fixture.restored();
        fixture.context.sequence.0 += 1;
    }
}

#[test]
#[ignore = "a long scenario"]
fn r19_fitting_commands_that_time_has_repaid_do_not_shorten_the_wait_of_a_large_one() {
    // A successor cluster numbers its batches from the start again.
    for next_sequence in [100, 0] {
        let mut fixture = with_large_value();
        fixture.context.sequence.0 = 100;
        assert!((0..3).all(|_| error_of(&mut fixture, 1, &sorts(15)).is_none()));
        fixture.context.sequence.0 = next_sequence;
        fixture.context.time += SECOND;
        let runs = runs_beside_a_writer(&mut fixture, &sorts(17), 0);
        assert_eq!(runs, runs_beside_a_writer(&mut with_large_value_in(5), &sorts(17), 0));
    }
}

#[test]
fn r19_a_small_writer_does_not_slow_commands_that_fit_into_a_batch() {
    let mut fixture = Fixture::new();
    let puts = transaction((0..BATCH_PUTS).map(|number| Action::Put(Put::new(format!("{number:0100}"), ""))).collect());
    for _ in 0..30 {
        assert!(fixture.run(puts.clone()).is_ok());
        assert_eq!(error_of(&mut fixture, 2, &small_put()), None);
    }
}

#[test]
fn r19_cheap_and_refused_commands_use_up_the_room_of_their_batch() {
    let mut fixture = with_large_value();
    assert!(fixture.run(sorts(149)).is_ok());
    for _ in 0..20 {
        assert!((0..1024).all(|_| error_of(&mut fixture, 1, &sorts(1)) == Some(StoreError::Busy)));
        fixture.context.sequence.0 += 1;
    }
}

#[test]
fn r19_all_clients_share_the_room_of_a_batch_equally() {
    let mut fixture = with_large_value();
    let mut accepted = [0; 4];
    for batch in 0..60 {
        fixture.context.sequence.0 += 1;
        for (client, count) in (1..).zip(&mut accepted) {
            let commands = (0..40).take_while(|_| error_of(&mut fixture, client, &sorts(1)).is_none()).count();
            // The first batches use up the debt that any client may have.
            if batch >= 10 {
                *count += commands;
            }
        }
    }
    // A batch has room for about 16 sorts, and repays a little more to each client.
    assert!(accepted.iter().all(|count| (200..225).contains(count)), "{accepted:?}");
}

#[test]
fn r19_many_clients_whose_commands_fit_into_a_batch_together_never_wait() {
    let mut fixture = Fixture::new();
    let puts = transaction((0..30).map(|number| Action::Put(Put::new(number.to_string(), ""))).collect());
    for _ in 0..150 {
        fixture.context.sequence.0 += 1;
        assert!((1..=10).all(|client| error_of(&mut fixture, client, &puts).is_none()));
    }
}

#[test]
fn r19_a_client_that_has_left_is_no_rival() {
    for (pause, batches) in [(SECOND - 1, 390), (SECOND, 7)] {
        let mut fixture = with_large_value();
        assert_eq!(error_of(&mut fixture, 2, &small_put()), None);
        fixture.context.time += pause;
        assert!(fixture.run(sorts(149)).is_ok());
        let waited = batches_until(&mut fixture, |fixture| error_of(fixture, 1, &sorts(1)).is_none());
        assert_eq!(waited, Some(batches));
    }
}

#[test]
fn r19_a_commands_deletions_count_towards_its_size() {
    // The puts and the sorts alone fit into a batch's room, and so do the deletions alone.
    let accepted = |sort_count| {
        let mut fixture = with_large_value();
        let puts = transaction((0..1000).map(|number| Action::Put(Put::new(format!("k{number}"), ""))).collect());
        let Command::Transaction(mut parts) = sorts(sort_count) else { panic!("not a transaction") };
        parts[0].success.push(delete(KeyRange::prefix("k")));
        let removal = Command::Transaction(parts);
        let mut accepted = 0;
        for _ in 0..6 {
            assert_eq!(error_of(&mut fixture, 2, &puts), None);
            fixture.context.sequence.0 += 1;
            accepted += usize::from(error_of(&mut fixture, 1, &removal).is_none());
            fixture.context.sequence.0 += 1;
        }
        accepted
    };
    assert_eq!([10, 15].map(accepted), [6, 2]);
}
