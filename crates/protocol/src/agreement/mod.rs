//! The replica: agreement on the order of batches.
//!
//! [`Replica`] is a pure state machine. Its inputs arrive in `handlers`, its output is defined in `effects`, and each folder
//! holds one concern:
//!
//! - `requests`: a backup relays a client's request to the primary and runs a timer for it (R2, R10).
//! - `ordering`: the primary proposes a batch with PRE-PREPARE (R4). A backup journals it and sends PREPARE (R5). With
//!   `quorum - 1` matching prepares, a replica journals the certificate and sends COMMIT (R6). With a quorum of matching commits,
//!   it passes the batch to the executor, in order (R7). If all replicas send PREPARE, it does so without the commits (R31).
//! - `checkpoint`: a quorum of matching checkpoints advances the low watermark and frees the log below it (R9).
//! - `liveness`: backups measure how long the primary lets work wait, against a timeout that adapts to the cluster (R10, R18).
//! - `view_change`: backups suspect a primary that is late. Once a weak quorum does, they stop voting in the view and
//!   send VIEW-CHANGE (R11). With a quorum of those, the next primary sends NEW-VIEW (R12), and the backups enter its view (R13).
//! - `status`: replicas exchange their progress and retransmit what a peer lacks (R23).
//! - `transfer`: a large body is announced and sent once (R24).
//! - `recovery`: a restarted replica replays its journal, and checks it against the votes that its peers hold (R15, R16).
//! - `evidence`: two contradictory messages of one signer are stored and broadcast once (R17).
//! - `epoch`: an ordered change ends the epoch, and a hand-off starts the next one with other members (R22).
//!
//! A *handler* does the work of one concern. Its type lists the parts of the state that it reads and those that it changes, and
//! `lend` gives it no others. A step that spans concerns, such as entering a view, is a method of `Replica` that calls them in turn.
//!
//! # Terms
//!
//! R1 to R36 are the rules in `docs/internals/protocol.md`. h and H are the low and high watermarks. With at most f faulty
//! replicas, a *quorum* is 2f + 1 of 3f + 1, and a *weak quorum* is f + 1. A *body* is a batch's content, as opposed to its digest.
//! The *frontier* is the sequence number up to which everything is committed locally.
//!
//! # Differences from the paper
//!
//! Every message is signed, as in its public-key variant. A commit certificate alone lets a replica in any view execute (R6). A
//! view is left only when a weak quorum suspects its primary (R10). The low watermark follows certificates, not local
//! execution (R9). Protocol version 2 adds the fast path (R31, R32).
//!
//! # Safety
//!
//! Any two quorums share a correct replica. A correct replica votes once per view and sequence number, never votes in a view that
//! it has left, and remembers both across restarts (R15). So every committed batch appears among the prepared certificates of
//! every quorum of view-changes (R11, R12) or, after a fast commit, among the votes of most of them (R32).

mod alarm;
mod checkpoint;
mod compat;
mod config;
mod context;
mod effects;
mod epoch;
mod evidence;
mod handlers;
mod invariants;
mod lend;
mod liveness;
mod ordering;
mod reason;
mod record;
mod recovery;
mod rejection;
mod replica;
mod requests;
mod status;
mod timers;
mod transfer;
mod view_change;

pub use alarm::Alarm;
pub use compat::*;
pub use config::{Config, Limits, Timing};
pub use effects::{Action, Durable, Effects, Event, JournalPosition, Persist, Unpersisted};
pub use epoch::state::Retirement;
pub use evidence::MAX_EVIDENCE_PER_KIND;
pub use ordering::read_barrier::ReadBarrier;
pub use ordering::unverified::UnverifiedVote;
pub use reason::Reason;
pub use record::{Record, RecoverError, VerifiedRecord, verify_records};
pub use recovery::state::NonVotingReason;
pub use rejection::Rejection;
pub use replica::Replica;
pub use requests::delays::{Delays, RequestDelays};
pub use status::held::Held;
pub use status::progress::{PeerProgress, Progress};
pub use timers::Timer;
