//! The replica: agreement on the order of batches.
//!
//! [`Replica`] is a pure state machine. Its inputs arrive in `handlers`, and its output is defined in `effects`.
//!
//! **Start reading in `rules`.** It holds the steps of PBFT on which safety rests, in the order of the paper. The other folders
//! decide when those steps run, and each holds one concern:
//!
//! - `requests`: a backup relays a client's request to the primary, and notes how long it waits (R2).
//! - `ordering`: the primary forms batches. A backup accepts them as its memory allows, and verifies votes in groups (R19, R33).
//! - `checkpoint`: a stable checkpoint frees memory and compacts the journal (R9).
//! - `liveness`: the pacemaker gives primaries equal turns, and ends the turn of one that is silent or late (R10, R18).
//! - `view_change`: a replica exchanges wishes, leaves its view when the pacemaker says so, and enters the next (R10).
//! - `status`: replicas exchange their progress and retransmit what a peer lacks (R23).
//! - `transfer`: a large body is announced and sent once (R24).
//! - `evidence`: two contradictory messages of one signer are stored and broadcast once (R17).
//!
//! Two more folders set up the state that the rules start from, so safety rests on them too:
//!
//! - `recovery`: a restarted replica replays its journal, and checks it against the votes that its peers hold (R15, R16).
//! - `epoch`: an ordered change ends the epoch, and a hand-off starts the next one with other members (R22).
//!
//! A *handler* does the work of one concern. Its type lists the parts of the state that it reads and those that it changes, and
//! `lend` gives it no others. A step that spans concerns, such as entering a view, is a method of `Replica` that calls them in turn.
//!
//! # Terms
//!
//! R1 to R39 are the rules in `docs/internals/protocol.md` and `store.md`. h and H are the low and high watermarks. With at most f faulty
//! replicas, a *quorum* is 2f + 1 of 3f + 1, and a *weak quorum* is f + 1. A *body* is a batch's content, as opposed to its digest.
//! The *frontier* is the sequence number up to which everything is committed locally.
//!
//! # Differences from the paper
//!
//! Every message is signed, as in its public-key variant. A commit certificate alone lets a replica in any view execute (R6). A
//! view is left when its term is over, and only once a quorum wishes for that (R10). The low watermark follows certificates, not local
//! execution (R9). Protocol version 2 adds the fast path (R31, R32).

mod alarm;
mod bodies;
mod checkpoint;
mod config;
mod context;
mod effects;
mod epoch;
mod evidence;
mod handlers;
mod in_memory;
mod invariants;
mod lend;
mod liveness;
mod members;
mod ordering;
mod reason;
mod record;
mod recovery;
mod rejection;
mod replica;
mod requests;
mod rules;
mod status;
mod timers;
mod transfer;
mod view_change;
mod voting;

pub use alarm::Alarm;
pub use config::{Config, Limits, Timing};
pub use effects::{Action, Durable, Effects, Event, JournalPosition, Persist, Unpersisted};
pub use epoch::state::Retirement;
pub use evidence::MAX_EVIDENCE_PER_KIND;
pub use in_memory::{MemoryDriver, Write};
pub use ordering::read_barrier::ReadBarrier;
pub use ordering::unverified::UnverifiedVote;
pub use reason::Reason;
pub use record::{Record, RecoverError, VerifiedRecord, verify_records};
pub use rejection::Rejection;
pub use replica::Replica;
pub use requests::delays::{Delays, RequestDelays};
pub use status::held::Held;
pub use status::progress::{PeerProgress, Progress};
pub use timers::Timer;
pub use voting::NonVotingReason;
