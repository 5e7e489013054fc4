//! Background load for tests: clients that send random key-value requests and record the answers.

use crate::commands::accepts_commands;
use crate::setup::is_full_run;
use crate::{MAX_WAIT, Network};
use pbft_client::Client;
use pbft_crypto::seeded::Rng;
use pbft_localnet::History;
use pbft_services::kv::{
    Action, Command, Compare, Condition, Expected, KeyRange, Operand, Operation, Put, Range, Relation, Step, Target, Transaction,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{RwLock, RwLockWriteGuard, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const CLIENTS: usize = 3;
/// Outstanding requests per client.
const IN_FLIGHT: usize = 2;
/// The pause after each answer, which leaves CPU time for the replicas on a small machine.
const PAUSE: Duration = Duration::from_millis(4);
/// The further pause while the test waits for something other than answers. A full load would slow that down, and all other tests.
const IDLE_PAUSE: Duration = Duration::from_millis(200);
/// The answers for which the full rate outlasts a wait, so that the test's next step meets requests in flight.
const EXTRA_ANSWERS: usize = 2 * CLIENTS * IN_FLIGHT;
/// The number of keys. All clients share them, so they see each other's writes.
const KEYS: u64 = 60;
/// The share of requests that hold operations although the store accepts commands. Released programs still send them.
const OPERATIONS_PERCENT: u64 = 10;

/// Clients that read and write until [`finish`](Self::finish) is called.
#[derive(Debug)]
pub struct Load {
    shared: Arc<Shared>,
    workers: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    /// Locked for writing while the load is paused.
    pause: RwLock<()>,
    history: History,
    answer_count: watch::Sender<usize>,
    /// The count of answers up to which the clients send at their full rate.
    full_rate_until: watch::Sender<usize>,
}

impl Load {
    /// Starts the clients. `seed` determines their requests.
    pub fn start(network: &Network, seed: u64) -> Self {
        let shared = Arc::<Shared>::default();
        let mut random = Rng::new(seed);
        let mut workers = Vec::new();
        for number in 0..CLIENTS {
            let client = network.client(number);
            for _ in 0..IN_FLIGHT {
                workers.push(tokio::spawn(send_requests(client.clone(), shared.clone(), random.fork())));
            }
        }
        Self { shared, workers }
    }

    /// Waits until `more` further requests have been answered.
    pub async fn wait_for_answers(&mut self, more: usize) {
        let mut count = self.shared.answer_count.subscribe();
        let goal = *count.borrow() + more;
        self.shared.full_rate_until.send_modify(|until| *until = (goal + EXTRA_ANSWERS).max(*until));
        if timeout(MAX_WAIT, count.wait_for(|count| *count >= goal)).await.is_err() {
            let failed = self.workers.iter().filter(|worker| worker.is_finished()).count();
            panic!("{} of {goal} requests were answered in time; {failed} workers failed", self.shared.history.count());
        }
    }

    /// Sends at the full rate from now on, also while the test waits for something other than answers.
    pub fn keep_full_rate(&self) {
        self.shared.full_rate_until.send_replace(usize::MAX);
    }

    /// Holds back new requests until the guard is dropped.
    pub async fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.shared.pause.write().await
    }

    /// Stops sending, waits for the outstanding answers, and returns the history.
    pub async fn finish(self) -> History {
        self.shared.stop.store(true, Ordering::Relaxed);
        for worker in self.workers {
            timeout(2 * MAX_WAIT, worker).await.expect("a request was not answered").expect("a worker failed");
        }
        self.shared.history.clone()
    }
}

async fn send_requests(client: Client, shared: Arc<Shared>, mut random: Rng) {
    let mut full_rate_until = shared.full_rate_until.subscribe();
    while !shared.stop.load(Ordering::Relaxed) {
        drop(shared.pause.read().await);
        let parts = 0..=random.below(3);
        // One retry is enough: it waits for the client's timeout, `MAX_WAIT`.
        let outcome = if random.percent(OPERATIONS_PERCENT) || !accepts_commands(&client) {
            let operations = parts.map(|_| operation(&mut random)).collect();
            shared.history.send(&client, operations, Duration::ZERO).await
        } else {
            let commands = parts.map(|_| command(&mut random)).collect();
            shared.history.send_commands(&client, commands, Duration::ZERO).await
        };
        let answer = outcome.expect("a request failed");
        assert!(answer.revision().is_some(), "an operation failed: {answer:?}");
        shared.answer_count.send_modify(|count| *count += 1);
        sleep(PAUSE).await;
        let is_wanted = |until: &usize| *shared.answer_count.borrow() < *until;
        if !is_full_run() {
            let _ = timeout(IDLE_PAUSE, full_rate_until.wait_for(is_wanted)).await;
        }
    }
}

fn command(random: &mut Rng) -> Command {
    match random.below(10) {
        0..5 => Command::Action(put_action(random)),
        5 => Command::Action(read_action(random)),
        6 => Command::Action(Action::Delete { keys: keys(random), previous: random.percent(50) }),
        7 => swap(Operand::CreateRevision(0), random),
        8 => swap(Operand::ModRevision(random.below(400) as i64), random),
        _ => {
            let keys = KeyRange::key(key(random));
            let conditions = vec![Condition { keys, relation: Relation::Greater, operand: Operand::Version(2) }];
            let success = vec![put_action(random), read_action(random)];
            let failure = vec![read_action(random), put_action(random)];
            Command::Transaction(vec![Transaction { conditions, success, failure }])
        }
    }
}

/// Writes a key if it matches `operand`, and reads it otherwise.
fn swap(operand: Operand, random: &mut Rng) -> Command {
    let key = key(random);
    let conditions = vec![Condition { keys: KeyRange::key(&key), relation: Relation::Equal, operand }];
    let success = vec![Action::Put(Put::new(&key, value(random)))];
    let failure = vec![Action::Range(Range::new(KeyRange::key(&key)))];
    Command::Transaction(vec![Transaction { conditions, success, failure }])
}

/// The put returns the entry that it replaces. Otherwise it could hide the loss of an earlier write.
fn put_action(random: &mut Rng) -> Action {
    Action::Put(Put { previous: true, ..Put::new(key(random), value(random)) })
}

fn read_action(random: &mut Rng) -> Action {
    Action::Range(Range { limit: random.below(4), ..Range::new(keys(random)) })
}

/// One key, or a prefix of up to eleven.
fn keys(random: &mut Rng) -> KeyRange {
    if random.percent(50) { KeyRange::key(key(random)) } else { KeyRange::prefix(key(random)) }
}

fn operation(random: &mut Rng) -> Operation {
    match random.below(10) {
        0..5 => put(random).into(),
        5 => Operation::get(key(random)),
        6 => Operation::delete(key(random)),
        7 => Operation::compare_and_swap(key(random), Expected::Absent, value(random)),
        8 => Operation::compare_and_swap(key(random), Expected::ModRevision(random.below(400)), value(random)),
        _ => {
            let compare = Compare { key: key(random).into(), relation: Relation::Greater, target: Target::Version(2) };
            let (success, failure) = (vec![put(random), Step::get(key(random))], vec![Step::get(key(random)), put(random)]);
            Operation::Transaction { compare: vec![compare], success, failure }
        }
    }
}

fn put(random: &mut Rng) -> Step {
    Step::put(key(random), value(random))
}

fn key(random: &mut Rng) -> Vec<u8> {
    format!("key {}", random.below(KEYS)).into_bytes()
}

fn value(random: &mut Rng) -> Vec<u8> {
    let length = if random.percent(2) { 5_000 } else { random.below(100) };
    (0..length).map(|at| (at as u8).wrapping_mul(31)).collect()
}
