//! The unordered reads that wait for execution to pass their barriers (R21).

use crate::execution::ExecutionStage;
use crate::waiting::WaitingList;
use pbft_crypto::PublicKey;
use pbft_message::{Epoch, Read, ReadAnswer};
use pbft_protocol::agreement::ReadBarrier;
use pbft_protocol::service::{LaterResult, Service};
use pbft_storage::Disk;
use std::time::Duration;

/// The most reads that wait, in all and per asker. A further one displaces the oldest, which its client then orders.
pub const MAX_WAITING_READS: usize = 2048;
const MAX_PER_ASKER: usize = 32;
/// A read is dropped after this time. Its client has ordered it by then.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// After this time, the client of a program's read has pinned a revision, and asks for the result there.
const MAX_WAIT_FOR_PROGRAM: Duration = Duration::from_secs(2);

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

/// A read on which the service's program works (R40).
#[derive(Debug)]
struct BegunRead {
    nonce: u64,
    epoch: Epoch,
    results: Vec<LaterResult>,
}

/// The waiting reads. `A` identifies a connection.
#[derive(Debug)]
pub struct Reads<A> {
    arrived: WaitingList<A, ArrivedRead>,
    begun: WaitingList<A, BegunRead>,
}

impl<A> Default for Reads<A> {
    fn default() -> Self {
        Self {
            arrived: WaitingList::new(MAX_WAITING_READS, MAX_PER_ASKER, MAX_WAIT),
            begun: WaitingList::new(MAX_WAITING_READS, MAX_PER_ASKER, MAX_WAIT_FOR_PROGRAM),
        }
    }
}

impl<A: Copy + PartialEq> Reads<A> {
    /// Adds a read at monotonic time `now`.
    pub fn push(&mut self, now: Duration, asker: A, read: ArrivedRead) {
        self.arrived.push(now, asker, None, read);
    }

    /// Answers a read for which the program has finished, or else the oldest whose barrier is passed.
    pub fn poll<S: Service, D: Disk>(&mut self, now: Duration, execution: &ExecutionStage<S, D>) -> Option<(A, ReadAnswer)> {
        let executor = execution.executor();
        let is_finished = |read: &BegunRead| read.results.iter().all(|result| result.get().is_some());
        loop {
            if let Some((asker, BegunRead { nonce, epoch, results })) = self.begun.take_first(now, is_finished) {
                return Some((asker, executor.finish_read(nonce, epoch, &results)));
            }
            let (asker, arrived) = self.arrived.take_first(now, |read| executor.has_passed(read.barrier))?;
            let ArrivedRead { read, peer, barrier } = arrived;
            let results = executor.begin_read(&read, peer);
            if results.is_empty() {
                return Some((asker, executor.read(&read, peer, barrier)?));
            }
            let begun = BegunRead { nonce: read.nonce, epoch: barrier.epoch(), results };
            self.begun.push(now, asker, executor.account_of(read.client), begun);
        }
    }
}
