//! The capability of running calls beside the log, which a service program uses (R40).

use crate::Now;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::round::Report;
use pbft_message::{Blob, Blobs, ClientId, Configuration, ProgramObstacle, ReplicaId, Request, SequenceNumber, Timestamp};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Queues requests, runs them beside the log, and gives them their results once the log has confirmed the outcome.
///
/// All replicas call the methods up to [`end_batch`](Self::end_batch) alike, so those may change the state. The others concern
/// one replica, and are not called in a replay.
pub trait Rounds {
    /// Gives the configuration: at the start, after each restore, and at each change.
    fn configure(&mut self, configuration: &Arc<Configuration>);

    /// Queues a client's request, whose digest is `digest`. Returns `false` if it is to be executed at once instead.
    fn queue(&mut self, request: &Request, digest: Digest) -> bool;

    /// Whether a request is queued, and has no results yet.
    fn is_queued(&self, client: ClientId, timestamp: Timestamp) -> bool;

    /// Counts the report of a current replica.
    fn handle_report(&mut self, replica: ReplicaId, report: Report);

    /// Refuses the queued calls of the selected clients.
    fn cancel(&mut self, is_selected: &dyn Fn(ClientId) -> bool);

    /// Ends a batch with requests, whose agreed time is `time`. Returns the requests that have got their results in it.
    fn end_batch(&mut self, sequence: SequenceNumber, time: u64) -> Vec<Finished>;

    /// Starts this replica's own part.
    fn start(&mut self, runner: RunnerSetup);

    /// Does this replica's part in the open round, and works on the reads. `primary` is that of the last batch.
    fn poll(&mut self, now: Now, primary: ReplicaId) -> RunnerOutput;

    /// The monotonic time at which to call [`poll`](Self::poll), unless a batch or a wake-up comes first.
    fn poll_timeout(&self) -> Option<Duration>;

    /// Begins the first operations of an unordered read (R21). Returns none if [`Reads`](super::Reads) is to answer it.
    fn begin_read(&self, client: ClientId, operations: &Blobs) -> Vec<LaterResult>;

    /// The reason why this replica cannot run rounds, if there is one.
    fn obstacle(&self) -> Option<ProgramObstacle>;
}

/// The place for the result of a read. It gets `None` if the replica declines.
pub type LaterResult = Arc<OnceLock<Option<Blob>>>;

/// Makes the replica call [`Rounds::poll`] soon. Any thread may call it.
pub type Wake = Arc<dyn Fn() + Send + Sync>;

/// A queued request that has got its results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finished {
    /// The request's client.
    pub client: ClientId,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// Its digest.
    pub request: Digest,
    /// One result for each operation.
    pub results: Blobs,
}

/// The facts about the replica that runs rounds.
#[derive(Clone)]
pub struct RunnerSetup {
    /// Its signing key.
    pub replica: PublicKey,
    /// The time by which correct clocks may differ.
    pub clock_drift: Duration,
    /// Wakes its executor.
    pub wake: Wake,
}

/// The result of [`Rounds::poll`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunnerOutput {
    /// A report to sign and order.
    pub report: Option<Report>,
    /// Whether reads have got their results, so that waiting fetches should be tried again.
    pub has_read: bool,
}
