//! The unordered reads that wait for execution to pass their barriers (R21).

use crate::execution::ExecutionStage;
use crate::waiting::WaitingList;
use pbft_crypto::PublicKey;
use pbft_message::{Read, ReadAnswer};
use pbft_protocol::agreement::ReadBarrier;
use pbft_protocol::service::Service;
use pbft_storage::Disk;
use std::time::Duration;

/// The most reads that wait, in all and per asker. A further one displaces the oldest, which its client then orders.
pub const MAX_WAITING_READS: usize = 2048;
const MAX_PER_ASKER: usize = 32;
/// A read is dropped after this time. Its client has ordered it by then.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// A read, and the barrier at its arrival.
#[derive(Clone, Debug)]
pub struct ArrivedRead {
    /// The read.
    pub read: Read,
    /// The transport key of its connection.
    pub peer: PublicKey,
    /// The replica's barrier, taken after the read arrived.
    pub barrier: ReadBarrier,
}

/// The waiting reads. `A` identifies a connection.
#[derive(Debug)]
pub struct Reads<A>(WaitingList<A, ArrivedRead>);

impl<A> Default for Reads<A> {
    fn default() -> Self {
        Self(WaitingList::new(MAX_WAITING_READS, MAX_PER_ASKER, MAX_WAIT))
    }
}

impl<A: Copy + PartialEq> Reads<A> {
    /// Adds a read at monotonic time `now`.
    pub fn push(&mut self, now: Duration, asker: A, read: ArrivedRead) {
        self.0.push(now, asker, None, read);
    }

    /// Answers the oldest read whose barrier is passed.
    pub fn poll<S: Service, D: Disk>(&mut self, now: Duration, execution: &ExecutionStage<S, D>) -> Option<(A, ReadAnswer)> {
        let executor = execution.executor();
        let (asker, ArrivedRead { read, peer, barrier }) = self.0.take_first(now, |read| executor.has_passed(read.barrier))?;
        Some((asker, executor.read(&read, peer, barrier)?))
    }
}
