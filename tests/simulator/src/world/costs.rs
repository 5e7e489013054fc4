//! The time that an executor needs for a batch, by its bytes, operations and work.
//!
//! Really doing the work would make a search slow. One operation therefore stands for the costliest command that the store admits,
//! and is metered as the store meters one account while clients compete: the next runs only once the batch times have advanced.

use pbft_message::Batch;
use pbft_services::kv::Operation;
use std::sync::LazyLock;
use std::time::Duration;

pub static COSTLY_OPERATION: LazyLock<Vec<u8>> = LazyLock::new(|| Operation::get("costly").encode());
pub const COSTLY_TIME: Duration = Duration::from_millis(300);
/// The advance of the batch times, in microseconds, that repays one costly operation.
const REPAYMENT_MICROS: u64 = 1_000_000;
const MICROS_PER_OPERATION: u64 = 5;
const BYTES_PER_MICRO: u64 = 200;

#[derive(Default)]
pub struct CostMeter {
    last_batch_time: u64,
    debt_micros: u64,
}

impl CostMeter {
    /// The time for the next batch.
    pub fn charge(&mut self, batch: &Batch) -> Duration {
        self.debt_micros = self.debt_micros.saturating_sub(batch.time().saturating_sub(self.last_batch_time));
        self.last_batch_time = batch.time();
        let mut time = Duration::from_micros(batch.bytes().len() as u64 / BYTES_PER_MICRO);
        for operation in batch.requests().iter().flat_map(|request| request.operations.each()) {
            time += Duration::from_micros(MICROS_PER_OPERATION);
            if self.debt_micros == 0 && operation == *COSTLY_OPERATION {
                self.debt_micros = REPAYMENT_MICROS;
                time += COSTLY_TIME;
            }
        }
        time
    }
}
