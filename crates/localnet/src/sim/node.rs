//! One replica of a trace: the real core and executor, with a journal in memory.

use pbft_crypto::SecretKey;
use pbft_message::{ReplicaId, Signer};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Config, MemoryDriver, Record, Replica};
use pbft_protocol::execution::BatchExecutor;
use pbft_services::null::NullService;

pub fn key(seed: u32) -> SecretKey {
    SecretKey::from_seed(&[seed as u8; 32])
}

pub struct Node {
    pub signer: Signer,
    pub driver: MemoryDriver,
    /// Whether the trace signs in this replica's name.
    pub is_corrupt: bool,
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
        let driver = MemoryDriver::new(Replica::new(config.clone(), signer.clone(), now));
        Self { signer, driver, is_corrupt: false, executor: executor(config) }
    }

    /// Starts again from the journal alone.
    pub fn restart(&mut self, config: &Config, now: Now) -> Result<(), String> {
        self.executor = executor(config);
        let restored = (self.executor.executed(), self.executor.windows());
        self.driver.restart(config, self.signer.clone(), now, restored).map_err(|error| error.to_string())
    }

    /// Takes the core's effects, and completes its journal write and its execution at once. Returns `None` if it has none.
    pub fn poll(&mut self, now: Now) -> Option<Steps> {
        let at_once = self.driver.poll()?;
        let write = self.driver.sync(now).unwrap_or_default();
        for action in &at_once {
            if let Action::Execute(ordered) = action
                && let Ok(executed) = self.executor.execute(ordered)
            {
                self.driver.replica.as_mut()?.handle_executed(now, executed.sequence, executed.checkpoint);
            }
        }
        Some(Steps { at_once, records: write.records, once_durable: write.after })
    }
}

fn executor(config: &Config) -> BatchExecutor<NullService> {
    BatchExecutor::new(config.authenticator.genesis().clone(), NullService)
}
