//! The rare situations that seeds must reach for their passing to mean anything.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Defines [`Situation`] from rows of variant and description.
macro_rules! situations {
    ($($variant:ident, $description:literal;)*) => {
        /// A situation in which a bug is likely, and that only some runs reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Situation {
            $(#[doc = $description] $variant,)*
        }

        impl Situation {
            /// All situations.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// A short description.
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$variant => $description,)*
                }
            }
        }
    };
}

situations! {
    ChangeOfMembers, "a replica is added, removed or replaced";
    ChangeWithFaultyReplica, "an epoch ends although one of its replicas is faulty";
    FaultyReplicaEvicted, "a faulty replica is removed or replaced";
    KeysRotated, "a replica restarts with new keys";
    StoreUpgraded, "the store switches to a later version";
    FastPathSwitchedOn, "a change raises the protocol version from 1";
    RotationSwitchedOn, "a change raises the protocol version from 2";
    Rotation, "a primary's term ends";
    InvalidChange, "an invalid change is ordered";
    VoidBatch, "a batch is committed beyond the end of its epoch";
    ViewChangeWhileEpochEnds, "a view changes between a change and the end of its epoch";
    CrashBeforeHandOffIsDurable, "a replica crashes in a new epoch whose hand-off is not durable";
    CrashBeforeFirstVote, "a replica crashes after a durable hand-off, before it votes again";
    SkippedEpoch, "a replica skips an epoch";
    StateFetchedInLaterEpoch, "a replica fetches a state after a change";
    RestartInLaterEpoch, "a replica restarts from its disk after a change";
    RequestAboveNewLimit, "a change lowers a limit below the size of a request in flight";
    CoalescedRequest, "operations of several callers share a request";
    QuotaReached, "the quota refuses a write";
    ReadAccepted, "an unordered read is accepted";
    ReadWaits, "a read waits for its barrier";
    ReadAtEndOfEpoch, "a read reaches a replica that has executed the end of its epoch";
    StaleReadAnswer, "a replica answers a read with a state that is too old";
    Receipt, "a client obtains a receipt";
    ReceiptOfLaterEpoch, "a receipt needs hand-offs";
    FalseAttestation, "a liar attests a false result";
    FalseEvents, "a liar sends events that never happened";
    WatchWithinRevision, "an agreed page of events ends within a revision";
    WatchCompacted, "a watch is told of a compaction";
    LeaseExpired, "a lease expires";
    LateRenewal, "a renewal arrives after its lease has expired";
    RenewalAtFalseTime, "a primary dates a renewal more than a second before its sending";
    LockHandedOver, "a lock passes to a waiting contender";
    FencedWrite, "a lock's holder writes under its fencing token";
    BackupRestored, "a backup of a running replica is restored";
    CompleteSalvage, "a salvage claims that it holds every acknowledged write";
    SalvageOfPreparedBatch, "a salvage executes a batch that is only prepared";
    DamagedChunkFound, "a correct replica finds that a chunk file is damaged or missing";
    WriteByRole, "a user without the role root changes the store";
    JointWriteApproved, "an approval runs a joint write";
    PolicyRefused, "a stale or insufficiently signed change of the policy is ordered";
    EventHidden, "a replica replaces an event by a placeholder";
    LeaseGrace, "an overdue lease gets a grace";
    RenewalOutOfTurn, "a renewal would shorten its lease";
    StampRefused, "a grant or renewal is refused because its sender's clock is ahead";
    DeadlineCorrected, "a survey corrects a deadline after wrong clocks";
    ReopenedDuringMigration, "a store is reopened while its entries move to version 3";
    PowerFailsInSnapshot, "a copy of a disk loses power while a snapshot is saved";
    PowerFailsInCompaction, "a copy of a disk loses power while a journal segment is removed";
    InvalidVoteWaits, "a badly signed vote waits unverified";
    VoteInAnotherName, "a replica receives a vote whose claimed signer is not its sender";
    TransferRemovalFails, "a disk fails while recovery removes a finished transfer";
    LearnerSkipsEpoch, "a learner skips an epoch";
    LaterPageFetched, "a fetched read goes on to a further page";
    WatchOutlivesCompaction, "a watch of selected keys passes compacted revisions";
    RegisterListed, "a client lists entries of the register";
    KeySuspended, "an account suspends one of its keys";
    ApproverSuspended, "a key is suspended while it has proposed or approved a pending joint write";
    PostedChangeSubmitted, "a change gets its approvals through postings";
    FalsePostings, "a liar repeats or alters postings";
    FoundersPolicyChanged, "the operators change a policy that began with founders' accounts";
    ChangeOfMembersWithLearner, "the replicas change while one that stays is a learner";
    OrganisationAdmitted, "an organisation joins";
    OrganisationExpelled, "an organisation leaves";
    OrganisationReplaced, "an organisation takes the place of another";
    OrganisationRefused, "a change of an organisation fails at one of its clients";
}

/// The situations that a run has reached. All clones share them.
#[derive(Clone, Debug, Default)]
pub struct Situations(Rc<RefCell<BTreeSet<Situation>>>);

impl Situations {
    pub fn reach(&self, situation: Situation) {
        self.0.borrow_mut().insert(situation);
    }

    pub fn reach_if(&self, is_reached: bool, situation: Situation) {
        if is_reached {
            self.reach(situation);
        }
    }

    pub fn reached(&self) -> BTreeSet<Situation> {
        self.0.borrow().clone()
    }
}
