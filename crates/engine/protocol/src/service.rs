//! The [`Service`] trait, which applications implement to be replicated.

mod clients;
mod wrapper;

pub use clients::{Clients, PreauthorisedClients};
pub use wrapper::Wrapper;

use pbft_chunkmap::{Bytes, Chunk, ChunkStore, Error as StorageError};
use pbft_message::{AccessEvent, Blobs, ClientId, Epoch, PolicyRefusal, SequenceNumber};
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A deterministic state machine to replicate.
///
/// Every replica runs the same operations in the same order, and must reach the same results and the same state,
/// byte for byte. A service must therefore not read a clock (the time is in [`Context`]), randomness, the environment, the
/// network or files, iterate over a `HashMap`, or use floating point whose result could differ. It must not panic on any
/// operation: return an error result for malformed input.
///
/// The state is a list of *chunks* under a Merkle root that replicas sign at checkpoints. A replica that lost its state
/// fetches and verifies the chunks one by one. A small service has one chunk. A large one splits its state, so that the cost
/// of a checkpoint is proportional to the changes.
///
/// A service that is built on another one should implement [`Wrapper`] instead.
///
/// ```
/// use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
/// use std::sync::Arc;
///
/// /// Adds up the lengths of all operations.
/// #[derive(Default)]
/// struct Total(u64);
///
/// impl Service for Total {
///     fn execute(&mut self, _context: &Context, operation: &[u8]) -> Vec<u8> {
///         self.0 = self.0.saturating_add(operation.len() as u64);
///         self.0.to_string().into_bytes()
///     }
///
///     fn snapshot(&self) -> Arc<dyn Snapshot> {
///         Arc::new(self.0.to_le_bytes().to_vec())
///     }
///
///     fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
///         let bytes = chunks.first().and_then(|chunk| chunk.as_slice().try_into().ok());
///         let bytes = bytes.ok_or_else(|| RestoreError { chunk: 0, reason: "not 8 bytes".to_owned() })?;
///         self.0 = u64::from_le_bytes(bytes);
///         Ok(())
///     }
/// }
///
/// // A replica executes operations, takes snapshots, and restores another instance from the chunks.
/// # use pbft_crypto::SecretKey;
/// # use pbft_message::{ClientId, SequenceNumber};
/// # let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
/// # let context = Context { client, time: 0, sequence: SequenceNumber(1), max_result_bytes: 100 };
/// let (mut one, mut other) = (Total::default(), Total::default());
/// assert_eq!(one.execute(&context, b"hello"), b"5");
/// let frozen = one.snapshot();
/// assert_eq!(one.execute(&context, b"world"), b"10");
/// other.restore(vec![frozen.chunk(0)])?;
/// assert_eq!(other.execute(&context, b"world"), b"10");
/// # Ok::<(), RestoreError>(())
/// ```
pub trait Service: Send + 'static {
    /// Runs one operation and returns its result, in at most `context.max_result_bytes` bytes.
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8>;

    /// Whether an operation leaves every possible state unchanged. Read-only clients may run only these operations.
    /// The default returns `false`.
    fn is_read(&self, _operation: &[u8]) -> bool {
        false
    }

    /// An immutable snapshot of the current state, which is read while execution continues. It should be cheap: share
    /// data instead of copying it.
    fn snapshot(&self) -> Arc<dyn Snapshot>;

    /// The indices of the chunks that may have changed since the last call or [`restore`](Self::restore).
    /// The default returns all of them.
    fn changed_chunks(&mut self) -> Vec<u32> {
        (0..self.snapshot().chunk_count()).collect()
    }

    /// The highest version of the service that this code implements. A custom service starts with version 1, and the operators
    /// raise it once the replicas run newer code (R22).
    fn max_version(&self) -> u32 {
        1
    }

    /// Switches to the behaviour of a version above 1. All replicas call it between the same two batches. It is called again at
    /// each later change and after each [`restore`](Self::restore), so repeating it must have no effect.
    fn set_version(&mut self, _version: u32) {}

    /// Whether the [version in the genesis](pbft_message::Genesis::service_settings) is this service's. The tools write it for the
    /// key-value store, so another service that runs on such a genesis must ignore it.
    fn starts_at_genesis_version(&self) -> bool {
        false
    }

    /// Sets the quota of the epoch's configuration, in bytes. It is called after each [`set_version`](Self::set_version).
    fn set_quota(&mut self, _bytes: u64) {}

    /// The size of the state, if the service accounts for it. It is used for metrics and to reclaim space.
    fn usage(&self) -> Option<Usage> {
        None
    }

    /// The number of entries that are still to be moved to the format of the current version. It is used for monitoring.
    fn unmigrated_entries(&self) -> u64 {
        0
    }

    /// Whether the service has deadlines. Replicas may then order clock reports (R25). The answer may change only in
    /// [`set_version`](Self::set_version) and [`restore`](Self::restore).
    fn uses_clock(&self) -> bool {
        false
    }

    /// The time, in microseconds since 1970, from which the service needs [`advance_clock`](Self::advance_clock).
    fn next_deadline(&self) -> Option<u64> {
        None
    }

    /// Reports that the clock of a correct replica has passed `clock`. `time` is the agreed time, which a faulty primary can hold
    /// back or advance, and so must not end a lease. The work per call should be bounded: more calls follow while a deadline is due.
    fn advance_clock(&mut self, _clock: u64, _time: u64) {}

    /// Whether the service recovers from clocks that ran ahead and were set back (R25). Replicas may then replace any number of
    /// reports from a wrong clock. The answer may change only in [`set_version`](Self::set_version) and [`restore`](Self::restore).
    fn corrects_clock(&self) -> bool {
        false
    }

    /// Passes on a reading of a replica's clock. All replicas make the same calls in the same order, so they may change the state.
    fn observe_clock(&mut self, _reading: ClockReading) {}

    /// Answers a question from the current state, without ordering (R26). Keep answers small and cheap. `client` is the authorised
    /// client that asks, or `None` if the replica itself does. The default answers with no bytes.
    ///
    /// With the answer `None`, the question waits and is asked again after later batches. `bookmark` can save work then: it is 0 at
    /// first, and keeps its value from one call to the next.
    fn query(&self, _client: Option<ClientId>, _question: &[u8], _bookmark: &mut u64) -> Option<Vec<u8>> {
        Some(Vec::new())
    }

    /// Does a short step of the work on a page, which must depend only on the question (R34). Batches may run between two steps.
    /// `progress` is empty at first, and keeps what the service puts there. The default declines.
    fn fetch(&self, _client: ClientId, _question: &[u8], _progress: &mut FetchProgress) -> FetchStep {
        FetchStep::Declined
    }

    /// The total work so far of operations that cost much more than their size suggests, as the bytes of ordinary operations that
    /// would take as long. It brings the next snapshot forward, so that a restart has little to repeat (R9).
    fn extra_replay_bytes(&self) -> u64 {
        0
    }

    /// Whether the answer to a question reveals none of the service's data. Operators may ask only these questions. If the service
    /// has a [policy](Self::policy), they may also order them as operations.
    fn is_status_query(&self, _question: &[u8]) -> bool {
        false
    }

    /// Announces the operations that are executed next, so that a service on disk can start their reads together.
    #[doc(hidden)]
    fn prefetch(&self, _client: ClientId, _operations: &Blobs) {}

    /// Evaluates read-only operations against the current state, so that they need not be ordered (R21).
    ///
    /// Return the results of as many of the first operations as are read-only, cheap, and within `max_result_bytes` together.
    /// Clients order the rest, which by default is all. A result must depend only on the state, the client and the operation.
    fn read(&self, _client: ClientId, _operations: &Blobs, _max_result_bytes: usize) -> Readout {
        Readout::default()
    }

    /// The access policy, if this version of the service has one (R28). It should be cheap.
    ///
    /// Such a service also implements [`close_policy`](Self::close_policy) and [`change_policy`](Self::change_policy), and
    /// checks the client's rights in [`read`](Self::read) and [`query`](Self::query).
    fn policy(&self) -> Option<PolicySummary> {
        None
    }

    /// Replaces revision 0 of the policy by one that allows nothing, because the genesis asks for accounts.
    fn close_policy(&mut self) {}

    /// Applies edits that enough operators have signed, and raises the policy's revision. The service passes the clients that the edits
    /// add or revoke to [`Clients::update`], as the last step that can fail. After an error, the policy must be unchanged.
    fn change_policy(&mut self, _context: &Context, _edits: &[u8], _clients: &mut dyn Clients) -> Result<(), PolicyRefusal> {
        Err(PolicyRefusal::Edits)
    }

    /// Applies and records a change of access rights (R37). Only the key-value store gets this call, from version 5 on. A change of
    /// its policy then comes here instead of to [`change_policy`](Self::change_policy).
    fn handle_access_event(
        &mut self,
        _context: &Context,
        _event: AccessEvent,
        _clients: &mut dyn Clients,
    ) -> Result<(), PolicyRefusal> {
        Err(PolicyRefusal::Edits)
    }

    /// Whether the policy lets `signer` suspend `client` (R28). Only the key-value store is asked, from version 4 on.
    fn may_suspend(&self, _signer: ClientId, _client: ClientId) -> bool {
        false
    }

    /// Selects the earlier results that hold data which the last request has erased. The replica keeps results for retries as part of
    /// its state, and so must drop those too. It calls this after each request.
    fn take_purged_results(&mut self) -> Option<ResultFilter> {
        None
    }

    /// Whether operators may ask a question without ordering. Unlike [`is_status_query`](Self::is_status_query), it does not affect
    /// execution, so a later build may allow more.
    fn is_open_to_operators(&self, question: &[u8]) -> bool {
        self.is_status_query(question)
    }

    /// Replaces the whole state. The chunks are authentic: a quorum signed their root.
    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError>;

    /// Offers the service a place on disk for chunks that never change, so that its state need not fit in memory. Returns
    /// whether the service takes the offer; the default does not.
    ///
    /// A service that does also implements [`restore_stored`](Self::restore_stored), [`storage_failure`](Self::storage_failure)
    /// and [`Snapshot::stored_chunk`]. Its results and chunks must be the same with any store, or without one.
    fn attach_storage(&mut self, _store: Arc<dyn ChunkStore>) -> bool {
        false
    }

    /// Like [`restore`](Self::restore), from chunks that may be on disk. The default reads them all.
    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        self.restore((0..).zip(chunks).map(|(index, chunk)| read_chunk(index, chunk)).collect::<Result<_, _>>()?)
    }

    /// The first failure to read a stored chunk since the last restore. From then on the service's results and state are
    /// meaningless, and the replica discards them.
    fn storage_failure(&self) -> Option<StorageError> {
        None
    }
}

/// Reads the chunk with this index, to restore a state from it.
pub fn read_chunk(index: u32, chunk: Chunk) -> Result<Vec<u8>, RestoreError> {
    let bytes = chunk.read_all().map_err(|error| RestoreError { chunk: index, reason: error.to_string() })?;
    // Bytes that nothing else shares become a vector without a copy.
    drop(chunk);
    Ok(bytes.into())
}

/// One replica's clock, in microseconds since 1970. Unlike the agreed time it can go back, and a faulty replica chooses it freely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClockReading {
    /// The primary's clock, before the operations of its batch run.
    Proposal {
        /// The batch's sequence number.
        sequence: SequenceNumber,
        /// The time that the primary proposed.
        clock: u64,
        /// The batch's agreed time (R3).
        agreed: u64,
    },
    /// A report of a current replica, before the call of [`Service::advance_clock`] that it causes.
    Report {
        /// The replica's signing key.
        replica: ClientId,
        /// Its clock.
        clock: u64,
        /// The last sequence number that it had executed when it read its clock.
        executed: SequenceNumber,
        /// The current epoch.
        epoch: Epoch,
        /// The number of faulty replicas that this epoch tolerates.
        max_faulty: usize,
    },
}

/// The part of a service's policy that concerns the replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicySummary {
    /// The number of changes so far. Above 0, the replica keeps the clients from each other's results.
    pub revision: u64,
    /// The number of each client's account. Clients that are not listed share account 0.
    pub accounts: Arc<BTreeMap<ClientId, u8>>,
}

/// Selects results of operations by their bytes.
pub type ResultFilter = Box<dyn Fn(&[u8]) -> bool>;

/// A service's unfinished work on one page.
pub type FetchProgress = Option<Box<dyn Any + Send>>;

/// The outcome of one call of [`Service::fetch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchStep {
    /// The state is too old. The work starts anew after a later batch.
    Behind,
    /// More steps are needed.
    Unfinished,
    /// The finished page.
    Page(Vec<u8>),
    /// The service cannot or may not give the page.
    Declined,
}

/// The answer of [`Service::read`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readout {
    /// A counter that grows with every write, or 0 if the service has none. Keep it out of the results: replicas are rarely at
    /// the same write, and their results must be equal.
    pub revision: u64,
    /// The results of the first operations.
    pub results: Vec<Vec<u8>>,
}

/// The size of a service's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The bytes that count towards the quota.
    pub bytes: u64,
    /// The quota in bytes.
    pub quota: u64,
    /// The bytes of history, which has a budget of its own.
    pub history_bytes: u64,
}

/// An immutable copy of a service's state.
pub trait Snapshot: Send + Sync {
    /// The number of chunks, at least one.
    fn chunk_count(&self) -> u32;

    /// The canonical bytes of a chunk: equal states give equal bytes. Empty for an index beyond the last.
    fn chunk(&self, index: u32) -> Vec<u8>;

    /// A handle to a chunk that may be on disk. The replica then uses the handle instead of [`chunk`](Self::chunk), because it knows
    /// its digest and can report a failed read.
    fn stored_chunk(&self, _index: u32) -> Option<Chunk> {
        None
    }
}

impl dyn Snapshot + '_ {
    /// A handle to any chunk. One that is not stored is serialised.
    pub fn handle(&self, index: u32) -> Chunk {
        self.stored_chunk(index).unwrap_or_else(|| Arc::new(Bytes::from(self.chunk(index))))
    }

    /// Whether some chunks may be on disk.
    pub fn has_stored_chunks(&self) -> bool {
        (0..self.chunk_count()).rev().any(|index| self.stored_chunk(index).is_some())
    }
}

/// A state of one chunk, for small services.
impl Snapshot for Vec<u8> {
    fn chunk_count(&self) -> u32 {
        1
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        if index == 0 { self.clone() } else { Vec::new() }
    }
}

/// The context of an operation, identical at every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    /// The client that sent the operation.
    pub client: ClientId,
    /// The agreed time, in microseconds since 1970. It increases from batch to batch (R3).
    pub time: u64,
    /// The sequence number of the batch.
    pub sequence: SequenceNumber,
    /// The maximum size of the result, in bytes.
    pub max_result_bytes: usize,
}

/// The chunks are not a valid state of this service, so a different service must have written them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot restore the service from chunk {chunk}: {reason}")]
pub struct RestoreError {
    /// The index of the invalid chunk.
    pub chunk: u32,
    /// The reason why it is invalid.
    pub reason: String,
}
