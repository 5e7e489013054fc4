//! The rules of PBFT on which safety rests, in the order of the paper.
//!
//! | File | Steps | Rules |
//! |---|---|---|
//! | `pre_prepare` | The primary gives a batch a sequence number, and a backup accepts one batch for it. | R4 |
//! | `prepare` | A replica votes for the batch that it has accepted. | R5 |
//! | `commit` | A replica that sees a quorum for the batch says so. A quorum of those commits it. | R6 |
//! | `execute` | Committed batches run in order. | R7 |
//! | `checkpoint` | A quorum certifies a state, which frees the log below it. | R9 |
//! | `view_change` | A replica leaves a view, and reports what may have committed. | R11 |
//! | `new_view` | The next primary proposes those batches again, and the backups check that it does. | R12, R13 |
//! | `fast_path` | The votes of all replicas commit a batch without the third phase. | R31, R32 |
//! | `restart` | A restarted replica takes up its earlier promises. | R15 |
//!
//! `voter` and `log` hold the state that several of them share, and a step's own state is in its module `state`.
//! `docs/internals/how-it-works.md` explains the steps with examples.
//!
//! Each function is one step. It checks its own conditions, and does nothing if they do not hold. The rest of the core decides
//! *when* to try a step: timers, batching, memory limits and retransmission. That code can delay a step, but cannot make an unsafe
//! one possible, because only this folder can sign a vote, change the view, or put anything into the log.
//!
//! The steps trust four things outside this folder: `recovery` replays the whole journal, compaction keeps every record that still
//! matters, the runtime reports a record as durable only when it is, and an epoch or a state transfer starts from a certified state.
//!
//! # Invariants
//!
//! Any two quorums share a correct replica, and every correct replica keeps these promises, also across restarts:
//!
//! - **One proposal.** It accepts at most one batch for each view and sequence number, and votes for no other.
//! - **No way back.** It votes only in the view that it has entered, and its view never decreases.
//! - **Certificates stay.** It keeps a prepared certificate until a later view's, or a stable checkpoint, replaces it.
//! - **Durable first.** Its vote leaves, and counts towards its own quorums, only once the journal holds it.
//!
//! Two more follow from these:
//!
//! - **One batch per view.** All prepared certificates of one view and sequence number name the same batch.
//! - **Commits survive.** Once a batch is committed, every later view proposes it at the same sequence number.
//!
//! # Assertions
//!
//! With `invariant!`, a step asserts what its caller or an earlier step has established. Tests and the simulator check this, and a
//! release build does not. No input may break an assertion, even if all peers lie, a twin holds this replica's key, or the journal
//! is an old copy. The assertions therefore concern only this replica's own conduct, and never *one batch per view* or *commits
//! survive*, whose violation raises an alarm. They also allow for a forged certificate that makes sequence numbers saturate.

pub(super) mod checkpoint;
mod commit;
pub(super) mod execute;
pub(super) mod fast_path;
pub(super) mod log;
pub(super) mod new_view;
mod pre_prepare;
mod prepare;
mod restart;
pub(super) mod view_change;
pub(super) mod voter;

use super::bodies::Bodies;
use super::effects::Output;
use super::members::Members;
use super::voting::VotingState;
use checkpoint::state::Checkpoints;
use execute::state::Ordering;
use log::Log;
use view_change::state::ViewChanges;
use voter::Voter;

/// The state on which the steps run. It has no clock and no settings.
pub(crate) struct Rules<'a> {
    pub members: &'a Members,
    pub voter: &'a mut Voter,
    pub voting: &'a mut VotingState,
    pub log: &'a mut Log,
    pub bodies: &'a mut Bodies,
    pub ordering: &'a mut Ordering,
    pub checkpoints: &'a mut Checkpoints,
    pub view_changes: &'a mut ViewChanges,
    pub output: &'a mut Output,
}

impl Rules<'_> {
    /// Whether this replica is the primary of the view that it is in, or is trying to enter.
    fn is_primary(&self) -> bool {
        self.members.primary(self.voter.view) == self.voter.id()
    }

    /// Whether this replica may sign at all. It may not if it could have forgotten a vote, or its state is wrong (R9, R16).
    fn is_voting(&self) -> bool {
        self.voting.non_voting_reason(self.members).is_none()
    }
}
