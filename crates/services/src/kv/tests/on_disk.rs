//! Tests of the map that holds the entries from version 3 on: its results, the migration to it, and failed reads.

use super::version_2::{Fixture, delete, parameters, transaction};
use super::{chunks, context};
use crate::kv::*;
use pbft_chunkmap::{Bytes, Chunk, ChunkStore, Error, Sizes, StoredChunk};
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::Blobs;
use pbft_protocol::service::{Clock, ClockReading, OnDisk, Queries, Reads, Service};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

fn tiny(version: u32) -> Fixture {
    let mut store = KeyValueStore::with_sizes(&parameters(), Sizes::TINY);
    store.set_version(version);
    Fixture { store, context: context(4 << 20) }
}

/// A copy that is opened from the handles of the chunks.
fn reopened(fixture: &Fixture) -> Fixture {
    let (mut copy, snapshot) = (Fixture { context: fixture.context, ..tiny(1) }, fixture.store.snapshot());
    copy.store.restore_stored((0..snapshot.chunk_count()).map(|index| snapshot.handle(index)).collect()).unwrap();
    copy
}

fn random_action(rng: &mut Rng, revision: u64) -> Action {
    let key = rng.below(300).to_string();
    let keys = if rng.percent(70) { KeyRange::key(&key) } else { KeyRange::prefix(&key) };
    match rng.below(10) {
        0..6 => {
            let put = Put::new(key, vec![rng.below(3) as u8; rng.index(80)]);
            let (value, lease) =
                (put.value.clone().filter(|_| rng.percent(90)), rng.pick(&[Some(0), Some(0), Some(1), Some(2), None]));
            Action::Put(Put { value, lease, previous: rng.percent(30), ..put })
        }
        6 => Action::Delete { keys, previous: rng.percent(50) },
        _ => {
            let field = rng.pick(&[SortField::Key, SortField::Value, SortField::Version, SortField::ModRevision]);
            let sort = rng.percent(40).then_some(Sort { field, descending: rng.percent(50) });
            let revision = if rng.percent(30) { revision.saturating_sub(rng.below(50)) } else { 0 };
            Action::Range(Range { sort, revision, limit: rng.below(8), keys_only: rng.percent(20), ..Range::new(keys) })
        }
    }
}

fn random_command(rng: &mut Rng, revision: u64) -> Command {
    let id = rng.between(1, 2);
    match rng.below(100) {
        0..4 => Command::Grant { id, ttl: 1000, sent: 0 },
        4 => Command::Revoke { id },
        5..9 => Command::TimeToLive { id, keys: true },
        9 => Command::Compact { revision: revision.saturating_sub(rng.below(100)) },
        10..13 => Command::Status,
        13..40 => {
            let operands = [Operand::Version(2), Operand::Lease(1), Operand::Value(vec![1; 9].into())];
            let (keys, operand) = (KeyRange::prefix(rng.below(300).to_string()), rng.choose(&operands).unwrap().clone());
            let conditions = vec![Condition { keys, relation: Relation::Less, operand }];
            let [success, failure] = [(); 2].map(|()| (0..3).map(|_| random_action(rng, revision)).collect());
            Command::Transaction(vec![Transaction { conditions, success, failure }])
        }
        _ => Command::Action(random_action(rng, revision)),
    }
}

/// Runs a command in a batch that is announced as a replica does it.
fn run_batch(fixture: &mut Fixture, command: &Command) -> Result<Response, StoreError> {
    let (sequence, time) = (fixture.context.sequence.next(), fixture.context.time);
    fixture.store.observe_clock(ClockReading::Proposal { sequence, clock: time, agreed: time });
    fixture.run(command.clone())
}

#[test]
fn random_commands_give_the_results_of_version_2_before_during_and_after_the_migration() {
    for (seed, switch_at) in [(1, 0), (2, 300), (3, 900)] {
        let (mut rng, mut old, mut new, mut copy) = (Rng::new(seed), tiny(2), tiny(2), tiny(2));
        let mut tracked = chunks(&*new.store.snapshot());
        for step in 0..1500 {
            if step == switch_at {
                [&mut new, &mut copy].into_iter().for_each(|fixture| fixture.store.set_version(3));
            }
            if step % 100 == 5 {
                let (snapshot, known) = (new.store.snapshot(), tracked.len() as u32);
                tracked.extend((known..snapshot.chunk_count()).map(|index| snapshot.chunk(index)));
                new.store.changed_chunks().into_iter().for_each(|index| tracked[index as usize] = snapshot.chunk(index));
                assert!(tracked == chunks(&*snapshot) && tracked == chunks(&*copy.store.snapshot()), "seed {seed}, step {step}");
                copy = reopened(&new);
                if switch_at > 0 && step == switch_at + 5 {
                    assert_ne!(copy.store.unmigrated_entries(), 0, "the store must be reopened during the migration");
                }
            }
            let command = random_command(&mut rng, old.store.revision());
            let expected = run_batch(&mut old, &command);
            assert_eq!(
                [run_batch(&mut new, &command), run_batch(&mut copy, &command)],
                [expected.clone(), expected],
                "{command:?}"
            );
        }
        let first = old.revisions(0).unwrap_err();
        assert_eq!(new.revisions(first), old.revisions(first));
        let snapshot = new.store.snapshot();
        assert!((1..=parameters().buckets).all(|bucket| snapshot.chunk(bucket).is_empty()) && snapshot.has_stored_chunks());
    }
}

/// The size of the chunks that can be on disk.
fn stored_bytes(fixture: &Fixture) -> usize {
    let snapshot = fixture.store.snapshot();
    (0..snapshot.chunk_count()).filter_map(|index| snapshot.stored_chunk(index)).map(|chunk| chunk.read_all().unwrap().len()).sum()
}

/// Reports clocks for as long as the store asks for them, and returns their number.
fn idle(fixture: &mut Fixture) -> usize {
    let report = |_: &usize| fixture.store.next_deadline().inspect(|_| fixture.store.advance_clock(1, 1)).is_some();
    (0..10_000).take_while(report).count()
}

#[test]
fn an_idle_store_finishes_its_migration_and_frees_the_space_of_deleted_entries() {
    let mut fixture = tiny(2);
    (0..1000).for_each(|number| _ = fixture.put(&format!("{}{number}", number % 10), &"x".repeat(100)));
    let entries = fixture.at(0);
    assert_eq!(fixture.store.unmigrated_entries(), 0);
    fixture.store.set_version(3);
    assert_eq!(fixture.store.unmigrated_entries(), 1000);
    assert!((200..1000).contains(&idle(&mut fixture)));
    assert_eq!(fixture.store.unmigrated_entries(), 0);
    assert_eq!(fixture.at(0), entries);
    let full = stored_bytes(&fixture);
    fixture.actions(transaction((1..10).map(|digit| delete(KeyRange::prefix(digit.to_string()))).collect()));
    fixture.run(Command::Compact { revision: fixture.store.revision() }).unwrap();
    assert!(idle(&mut fixture) < 1000);
    assert!(full > 200_000 && stored_bytes(&fixture) < full / 5, "{full} became {}", stored_bytes(&fixture));
    assert_eq!(fixture.at(0), entries[..100]);
}

#[test]
fn a_record_holds_the_signing_key_of_its_writer() {
    let mut fixture = tiny(3);
    fixture.put("key", "value");
    let record = [&b"value"[..], fixture.context.client.0.as_bytes(), &[0, 0]].concat();
    assert_eq!(chunks(&*fixture.store.snapshot()).iter().filter(|chunk| chunk.ends_with(&record)).count(), 1);
}

/// A store whose reads count down to the one that fails.
#[derive(Clone, Debug, Default)]
struct Countdown(Arc<AtomicU64>, Bytes);

impl ChunkStore for Countdown {
    fn store(&self, bytes: Bytes) -> Chunk {
        Arc::new(Self(self.0.clone(), bytes))
    }
}

impl StoredChunk for Countdown {
    fn read(&self, range: std::ops::Range<usize>) -> Result<Bytes, Error> {
        if self.0.fetch_sub(1, Relaxed) == 1 { Err(Error::Unreadable("injected".to_owned())) } else { self.1.read(range) }
    }

    fn read_all(&self) -> Result<Bytes, Error> {
        self.read(0..self.1.len())
    }

    fn digest(&self) -> Digest {
        self.1.digest()
    }
}

/// Overwrites three keys until the history has several full segments. Every other value is short.
fn overwrite_with_large_values(fixture: &mut Fixture) {
    for number in 0..90_u8 {
        let value = vec![number; if number % 2 == 0 { 50_000 } else { 9 }];
        run_batch(fixture, &Put::new([b'a' + number % 3], value).into()).unwrap();
    }
}

fn range_at(revision: u64) -> Command {
    Command::Action(Action::Range(Range { revision, ..Range::new(KeyRange::prefix("")) }))
}

#[test]
fn a_history_in_stored_chunks_gives_the_results_of_one_in_memory() {
    let (mut old, mut new) = (tiny(2), tiny(3));
    overwrite_with_large_values(&mut old);
    overwrite_with_large_values(&mut new);
    let history = |fixture: &Fixture| {
        let snapshot = fixture.store.snapshot();
        let slots = (1 + parameters().buckets + 128..).take(768);
        let stored = slots.clone().filter(|index| snapshot.stored_chunk(*index).is_some()).count();
        (slots.map(|index| snapshot.chunk(index)).collect::<Vec<_>>(), stored)
    };
    assert_eq!((history(&old).1, history(&new).1, history(&reopened(&new)).1), (0, 43, 43));
    for compacted in [1, 7, 40, 41, 88] {
        for fixture in [&mut old, &mut new] {
            run_batch(fixture, &Command::Compact { revision: compacted }).unwrap();
        }
        let mut copy = reopened(&new);
        assert!(history(&new).0 == history(&copy).0, "compacted at {compacted}");
        for revision in compacted..=91 {
            let events = pbft_message::codec::encode(&Query::Events(Cursor { revision, index: 0 }));
            let [expected, found @ ..] = [&mut old, &mut new, &mut copy].map(|fixture| {
                (fixture.run(range_at(revision)).unwrap(), fixture.store.query(fixture.context.client, &events, &mut 0))
            });
            assert!(found.iter().all(|found| *found == expected), "revision {revision}, compacted at {compacted}");
        }
    }
}

#[test]
fn a_failed_read_of_the_history_is_reported_and_whole_segments_are_dropped_unread() {
    let fails = |command: Command| {
        let (mut fixture, countdown) = (tiny(3), Countdown::default());
        fixture.store.attach_storage(Arc::new(countdown.clone()));
        overwrite_with_large_values(&mut fixture);
        countdown.0.store(1, Relaxed);
        let _ = fixture.run(command);
        fixture.store.storage_failure().is_some()
    };
    let read = Command::Action(Action::Range(Range { revision: 2, ..Range::new(KeyRange::key("a")) }));
    assert_eq!([read, Command::Compact { revision: 7 }, Command::Compact { revision: 91 }].map(fails), [true, true, false]);
}

#[test]
fn every_failed_read_of_a_command_is_reported() {
    let (mut rng, mut fixture, countdown) = (Rng::new(4), tiny(3), Countdown::default());
    fixture.store.attach_storage(Arc::new(countdown.clone()));
    let mut failures = 0;
    for step in 0..640 {
        let command = random_command(&mut rng, fixture.store.revision());
        for failing in (1..).take_while(|_| step >= 600) {
            countdown.0.store(0, Relaxed);
            let mut copy = reopened(&fixture);
            countdown.0.store(failing, Relaxed);
            let _ = run_batch(&mut copy, &command);
            let has_failed = !(1..=failing).contains(&countdown.0.swap(0, Relaxed));
            assert_eq!(copy.store.storage_failure().is_some(), has_failed, "read {failing} of {command:?}");
            if !has_failed {
                break;
            }
            failures += 1;
        }
        let _ = run_batch(&mut fixture, &command);
    }
    assert!(failures > 100, "{failures}");
}

/// A store that counts the bytes that are prefetched.
#[allow(clippy::disallowed_types, reason = "a chunk must be `Sync`")]
#[derive(Clone, Debug, Default)]
struct PrefetchCounter {
    is_slow: bool,
    prefetched: Arc<AtomicU64>,
    /// The parts that were announced or read.
    known: Arc<std::sync::Mutex<BTreeSet<(Digest, usize)>>>,
    /// The number of parts that were read without an announcement.
    waits: Arc<AtomicU64>,
    bytes: Bytes,
}

impl ChunkStore for PrefetchCounter {
    fn store(&self, bytes: Bytes) -> Chunk {
        Arc::new(Self { bytes, ..self.clone() })
    }

    fn has_slow_reads(&self) -> bool {
        self.is_slow
    }
}

impl StoredChunk for PrefetchCounter {
    fn read(&self, range: std::ops::Range<usize>) -> Result<Bytes, Error> {
        self.waits.fetch_add(self.known.lock().unwrap().insert((self.digest(), range.start)).into(), Relaxed);
        self.bytes.read(range)
    }

    fn read_all(&self) -> Result<Bytes, Error> {
        self.bytes.read_all()
    }

    fn prefetch(&self, range: std::ops::Range<usize>) {
        self.known.lock().unwrap().insert((self.digest(), range.start));
        self.prefetched.fetch_add(range.len() as u64, Relaxed);
    }

    fn digest(&self) -> Digest {
        self.bytes.digest()
    }
}

#[test]
fn the_values_of_gets_and_puts_are_prefetched_from_a_slow_disk_up_to_a_limit() {
    const VALUE_BYTES: usize = 100_000;
    let values_prefetched = |is_slow: bool| {
        let counter = PrefetchCounter { is_slow, ..PrefetchCounter::default() };
        let mut fixture = tiny(NEWEST_STORE_VERSION);
        fixture.store.attach_storage(Arc::new(counter.clone()));
        fixture.put("key", &"v".repeat(VALUE_BYTES));
        let take = || counter.prefetched.swap(0, Relaxed) as usize / VALUE_BYTES;
        let get = Command::from(Range::new(KeyRange::key("key"))).encode();
        let put = |key| Command::from(Put::new(key, "")).encode();

        let client = fixture.context.client;
        fixture.store.prefetch(client, &Blobs::new(&[&get, &put("key"), &put("absent")]));
        let mixed = take();
        fixture.store.prefetch(client, &Blobs::new(&[&get; 20]));
        let ordered = take();
        fixture.store.read(client, &Blobs::new(&[&get; 20]), 3 * VALUE_BYTES);
        let unordered = take();
        fixture.store.close_policy();
        fixture.store.prefetch(client, &Blobs::new(&[&get; 20]));
        let forbidden = take();
        [mixed, ordered, unordered, forbidden]
    };
    assert_eq!(values_prefetched(true), [2, 10, 3, 0]);
    assert_eq!(values_prefetched(false), [0; 4]);
}

#[test]
fn a_transaction_waits_for_neither_the_blocks_of_the_index_nor_the_values() {
    let waits = |is_slow: bool| {
        let counter = PrefetchCounter { is_slow, ..PrefetchCounter::default() };
        let mut fixture = tiny(NEWEST_STORE_VERSION);
        fixture.store.attach_storage(Arc::new(counter.clone()));
        let key = |number: u32| format!("key {number:03}");
        for number in 0..400 {
            fixture.put(&key(number), "value");
        }
        let gets = |first: u32| {
            let success = (first..300).step_by(4).map(|number| Action::Range(Range::new(KeyRange::key(key(number))))).collect();
            Command::Transaction(vec![Transaction { success, ..Transaction::default() }]).encode()
        };
        // The first transaction reads the summaries of all tables.
        for first in [0, 2] {
            counter.waits.store(0, Relaxed);
            fixture.store.read(fixture.context.client, &Blobs::new(&[gets(first)]), 1 << 20);
        }
        counter.waits.load(Relaxed)
    };
    assert_eq!(waits(true), 0);
    assert!(waits(false) > 100, "{}", waits(false));
}
