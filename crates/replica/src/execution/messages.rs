//! The commands that the execution stage takes, and the reports, effects and errors that it gives.

use crate::service_storage::ServiceFailure;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{
    ClientId, FetchState, HandOff, Message, ReplicaId, Reply, Request, SequenceNumber, Signed, StableCertificate, StateReply,
    Timestamp, Verified, View,
};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Replica};
use pbft_protocol::execution::{FrozenState, InstallError, Ordered, OutOfOrder, Poison, RequestWindow};
use pbft_storage::DiskError;
use std::collections::BTreeMap;

/// The result of [`ExecutionStage::poll_runner`](crate::ExecutionStage::poll_runner).
#[derive(Debug)]
pub struct RunnerEffects {
    /// A report for [`Replica::handle_request`](pbft_protocol::agreement::Replica::handle_request).
    pub report: Option<Verified<Signed<Request>>>,
    /// Whether to call [`Fetches::retry`](crate::Fetches::retry), because reads have got their results.
    pub has_read: bool,
}

/// A notification from the executor that the epoch is ending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EpochNotice {
    /// A change was executed, and the epoch ends at this sequence number.
    Ending(SequenceNumber),
    /// The epoch's last checkpoint is stable.
    Ended(Box<HandOff>),
}

impl EpochNotice {
    /// Passes the notification to the matching handler of `replica`.
    pub fn deliver(self, replica: &mut Replica, now: Now) {
        match self {
            Self::Ending(end) => replica.handle_end_of_epoch(now, end),
            Self::Ended(hand_off) => replica.handle_hand_offs(now, &[*hand_off]),
        }
    }
}

/// An input to [`ExecutionStage`](super::ExecutionStage).
#[derive(Debug)]
pub enum ExecutorCommand {
    /// Execute the next batch.
    Execute(Ordered),
    /// A checkpoint is stable.
    Stable(Verified<StableCertificate>),
    /// Fetch the state of this checkpoint (R14).
    Transfer(Verified<StableCertificate>),
    /// Resend the reply to an executed request.
    Answer {
        /// The request's client.
        client: ClientId,
        /// The request's timestamp.
        timestamp: Timestamp,
        /// The view to put in the reply.
        view: View,
    },
    /// A peer requests state.
    Fetch {
        /// The requesting peer.
        from: ReplicaId,
        /// The requested part of the state.
        question: FetchState,
    },
    /// A peer replies to a state request.
    State {
        /// The replying peer.
        from: ReplicaId,
        /// The reply.
        reply: Box<StateReply>,
    },
    /// The snapshot at this sequence number is durable, so the chunks fetched for it can be removed.
    Saved(SequenceNumber),
}

/// A notification from the executor to the agreement core.
#[derive(Debug)]
pub enum FromExecutor {
    /// A batch was executed.
    Executed {
        /// The batch's sequence number.
        sequence: SequenceNumber,
        /// The state digest, if the sequence number is a checkpoint.
        checkpoint: Option<Digest>,
    },
    /// An operator's request may have changed the set of authorised clients.
    Clients {
        /// The sequence number of the batch with that request.
        sequence: SequenceNumber,
        /// The authorised clients, each with its window of executed requests.
        windows: BTreeMap<ClientId, RequestWindow>,
    },
    /// A fetched state was installed.
    Installed {
        /// The state's sequence number.
        sequence: SequenceNumber,
        /// The state's clients, each with its window of executed requests.
        windows: BTreeMap<ClientId, RequestWindow>,
        /// The bytes of chunks that this process fetched for the transfer.
        fetched_bytes: u64,
    },
    /// The state at a stable checkpoint is not the certified one.
    Diverged(SequenceNumber),
    /// A fetched state was not installed, because it is not newer than the local state.
    TransferFailed,
    /// The peers no longer serve the state being fetched.
    TransferStalled,
    /// A snapshot is being written.
    SnapshotStarted(SequenceNumber),
    /// A snapshot is durable.
    Snapshot(SequenceNumber),
}

impl FromExecutor {
    /// Passes the notification to the matching handler of `replica`.
    pub fn deliver(self, replica: &mut Replica, now: Now) {
        match self {
            Self::Executed { sequence, checkpoint } => replica.handle_executed(now, sequence, checkpoint),
            Self::Clients { sequence, windows } => replica.handle_clients(now, sequence, windows),
            Self::Installed { sequence, windows, .. } => replica.handle_installed(now, sequence, windows),
            Self::Diverged(sequence) => replica.handle_diverged(now, sequence),
            Self::TransferFailed => replica.handle_transfer_failed(now),
            Self::TransferStalled => replica.handle_transfer_stalled(now),
            Self::SnapshotStarted(sequence) => replica.handle_snapshot_started(now, sequence),
            Self::Snapshot(sequence) => replica.handle_snapshot(now, sequence),
        }
    }
}

/// Converts an action of the core into a command, or returns `None` if it is not for the executor. `view` is the core's view.
pub fn executor_command(action: &Action, view: View) -> Option<ExecutorCommand> {
    match action {
        Action::Execute(ordered) => Some(ExecutorCommand::Execute(ordered.clone())),
        Action::Stable(certificate) => Some(ExecutorCommand::Stable(certificate.clone())),
        Action::TransferState(certificate) => Some(ExecutorCommand::Transfer(certificate.clone())),
        Action::Answer(client, timestamp) => Some(ExecutorCommand::Answer { client: *client, timestamp: *timestamp, view }),
        Action::Broadcast(_) | Action::Send(..) | Action::Tell(_) => None,
    }
}

/// An output of [`ExecutionStage`](super::ExecutionStage). The caller must carry out effects in order.
#[derive(Debug)]
pub enum ExecutionEffect {
    /// Send these replies to their clients.
    Reply(Vec<Reply>),
    /// Send a message to a peer.
    Send(ReplicaId, Message),
    /// Notify the agreement core.
    Tell(FromExecutor),
    /// Replace the set of clients that may connect.
    Authorise(BTreeMap<ClientId, PublicKey>),
    /// A stable state that may be saved as a snapshot. An installed state must be saved, because journal replay cannot rebuild
    /// it.
    Save {
        /// The state.
        state: FrozenState,
        /// The state's checkpoint certificate.
        certificate: StableCertificate,
        /// Whether the state came from a state transfer.
        installed: bool,
    },
    /// The local state differs from the certified one and should be saved for investigation (R9).
    Diverged {
        /// The local state.
        state: FrozenState,
        /// The certificate that it contradicts.
        certificate: StableCertificate,
    },
    /// A peer sent invalid state data.
    Poisoned {
        /// The peer.
        peer: ReplicaId,
        /// The defect in the data.
        what: Poison,
    },
}

/// A fatal execution error.
#[derive(Debug, thiserror::Error)]
pub enum ExecutionError {
    /// The core delivered batches out of order, which is a bug in this program.
    #[error(transparent)]
    OutOfOrder(#[from] OutOfOrder),
    /// A certified state could not be installed.
    #[error("cannot install the fetched state: {0}")]
    Install(InstallError),
    /// A chunk of the state, or of one that is being fetched, could not be stored or read.
    #[error("cannot store or read the state: {0}")]
    Disk(#[from] DiskError),
    /// The service itself has failed (R40).
    #[error("{0}")]
    Service(String),
}

impl From<ServiceFailure> for ExecutionError {
    fn from(failure: ServiceFailure) -> Self {
        match failure {
            ServiceFailure::Disk(error) => Self::Disk(error),
            ServiceFailure::Service(cause) => Self::Service(cause),
        }
    }
}
