//! One replica of a trace: the real core and executor, with a journal in memory.

use pbft_crypto::SecretKey;
use pbft_message::{Message, ReplicaId, Signer};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Config, Persist, Record, Rejection, Replica, UnverifiedVote, verify_records};
use pbft_protocol::execution::{BatchExecutor, Ordered};
use pbft_services::null::NullService;
use std::convert::Infallible;

pub fn key(seed: u32) -> SecretKey {
    SecretKey::from_seed(&[seed as u8; 32])
}

pub struct Node {
    pub signer: Signer,
    pub running: Option<Running>,
    /// Whether the trace signs in this replica's name.
    pub is_corrupt: bool,
    journal: Journal,
}

pub struct Running {
    pub core: Replica,
    executor: BatchExecutor<NullService>,
}

/// The actions of a core since it was last polled, in order.
pub struct Steps {
    pub at_once: Vec<Action>,
    pub records: Vec<Record>,
    pub once_durable: Vec<Action>,
}

impl Node {
    pub fn new(id: ReplicaId, config: &Config, now: Now) -> Self {
        let signer = config.authenticator.signer(id, key(id.0));
        let running = Running { core: Replica::new(config.clone(), signer.clone(), now), executor: executor(config) };
        Self { signer, running: Some(running), is_corrupt: false, journal: Journal::default() }
    }

    /// Starts again from the journal alone.
    pub fn restart(&mut self, config: &Config, now: Now) -> Result<(), String> {
        let records = verify_records(&config.authenticator, self.journal.0.clone()).map_err(|error| error.to_string())?;
        let executor = executor(config);
        let restored = (executor.executed(), executor.windows());
        self.running =
            Some(Running { core: Replica::recover(config.clone(), self.signer.clone(), now, restored, records), executor });
        Ok(())
    }

    /// Passes a message to the core, as the daemon does. Returns the reason if the core drops it.
    pub fn receive(&mut self, config: &Config, now: Now, from: ReplicaId, message: Message) -> Option<Rejection> {
        let core = &mut self.running.as_mut()?.core;
        if let Some(vote) = UnverifiedVote::of(&message) {
            return core.handle_vote(now, from, vote).err();
        }
        let verified = config.authenticator.verify_message(from, message).ok()?;
        core.handle_message(now, from, verified).err()
    }

    /// Takes the core's effects, and completes its journal write and its execution at once. Returns `None` if it has none.
    pub fn poll(&mut self, now: Now) -> Option<Steps> {
        let running = self.running.as_mut()?;
        let effects = running.core.poll_effects();
        if effects.is_empty() {
            return None;
        }
        let (at_once, unpersisted) = effects.split();
        let records = unpersisted.records().to_vec();
        let Ok((once_durable, position)) = unpersisted.persist(&mut self.journal);
        running.core.handle_durable(now, position);
        for action in &at_once {
            if let Action::Execute(ordered) = action {
                running.execute(now, ordered);
            }
        }
        Some(Steps { at_once, records, once_durable })
    }
}

impl Running {
    fn execute(&mut self, now: Now, ordered: &Ordered) {
        if let Ok(executed) = self.executor.execute(ordered) {
            self.core.handle_executed(now, executed.sequence, executed.checkpoint);
        }
    }
}

fn executor(config: &Config) -> BatchExecutor<NullService> {
    BatchExecutor::new(config.authenticator.genesis().clone(), NullService)
}

/// A journal that is never compacted.
#[derive(Default)]
struct Journal(Vec<Record>);

impl Persist for Journal {
    type Error = Infallible;

    fn append(&mut self, records: &[Record]) -> Result<usize, Infallible> {
        self.0.extend_from_slice(records);
        Ok(records.len())
    }

    fn begin_base(&mut self, _records: &[Record]) -> Result<(), Infallible> {
        Ok(())
    }

    fn adopt_base(&mut self) -> Result<(), Infallible> {
        Ok(())
    }
}
