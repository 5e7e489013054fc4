//! The names and descriptions of all invariants.

use std::fmt;

/// Defines [`Invariant`] from rows of variant, stable name and description.
macro_rules! invariants {
    ($($variant:ident, $name:literal, $description:literal;)*) => {
        /// A property that must hold in every run. A correct replica is one that does not count as faulty.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Invariant {
            $(#[doc = $description] $variant,)*
        }

        impl Invariant {
            /// The stable name for programs. `Display` gives a description.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }

        impl fmt::Display for Invariant {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(match self {
                    $(Self::$variant => $description,)*
                })
            }
        }
    };
}

invariants! {
    Agreement, "agreement",
        "all correct replicas commit the same batch at a sequence number, and never vote against a known commit";
    OnePreparedDigest, "one-prepared-digest", "all prepared certificates for one view and sequence number have the same digest";
    NoContradiction, "no-contradiction",
        "no correct replica signs two digests for one view and sequence number, or for one checkpoint";
    DurableBeforeSaid, "durable-before-said",
        "a message is sent, or a vote counted, only after the records that it depends on are durable";
    NoVoteInALeftView, "no-vote-in-a-left-view", "no correct replica votes in a view below one that it has requested or entered";
    NothingGoesBack, "nothing-goes-back",
        "view and low watermark never decrease, even across restarts; execution falls back only as far as replay needs";
    WatermarksFollowCertificates, "watermarks-follow-certificates",
        "the low watermark is the sequence number of the newest stable certificate";
    VotesInsideTheWindow, "votes-inside-the-window", "a replica votes only for sequence numbers between its watermarks";
    BodiesAreHeld, "bodies-are-held", "enough correct replicas durably hold each prepared or committed batch until it is stable";
    CommitNeedsCertificate, "commit-needs-certificate", "every commit is backed by a prepared certificate";
    CommittedIsReproposed, "committed-is-reproposed",
        "every later new-view proposes a committed batch again, unless its checkpoint covers the batch";
    NewViewFollows, "new-view-follows",
        "the proposals of a new-view follow from its view-change messages and span at most the log window";
    ViewChangeTellsAll, "view-change-tells-all",
        "a view-change holds the latest prepared certificate and vote for each sequence number above the low watermark";
    ExecutedOnceInOrder, "executed-once-in-order", "execution has no gaps, and each request takes effect once";
    SameState, "same-state", "all correct replicas have the same state and client table at each sequence number";
    StableWasComputed, "stable-was-computed",
        "a stable checkpoint was computed by f + 1 correct replicas and is the only one at its sequence number";
    AnswersAreRight, "answers-are-right", "every reply of a correct replica matches the reference model";
    RequestsAreSigned, "requests-are-signed", "every executed request was signed by its client";
    TimeIsNear, "time-is-near", "no executed batch has a time ahead of every correct clock by more than the allowed drift";
    NullChangesNothing, "null-changes-nothing", "a null request changes nothing";
    LimitsAreExact, "limits-are-exact", "a batch is valid at each limit of the genesis, and invalid just beyond it";
    Bounded, "bounded", "a replica's memory, queues and files stay within their limits";
    AnswersAreRationed, "answers-are-rationed", "a replica answers repeated queries at a limited rate";
    BodiesAreAskedAround, "bodies-are-asked-around", "a missing batch body is requested from each peer in turn";
    CertificatesAreSound, "certificates-are-sound", "a certificate counts only distinct cluster members that really signed";
    OnlyLiarsAreAccused, "only-liars-are-accused",
        "only faulty replicas are accused, whether by evidence or of sending false state";
    AuditIsJust, "audit-is-just",
        "an audit names every double vote in correct replicas' journals; even altered records accuse no correct replica";
    ContradictionsAreAccused, "contradictions-are-accused", "a correct replica that sees a provable lie holds evidence of it";
    ProvenPrimariesAreLeft, "proven-primaries-are-left",
        "a replica wishes to leave a primary that has provably lied or has requested a higher view";
    EvidenceIsEverywhere, "evidence-is-everywhere",
        "once the network has healed, evidence against a liar reaches all correct replicas";
    NothingForeign, "nothing-foreign",
        "no message from another cluster or epoch, or forged in a correct replica's name, is accepted";
    TransferForgetsNothing, "transfer-forgets-nothing",
        "neither state transfer nor journal compaction loses a promise or undoes execution";
    NoPanic, "no-panic", "no input from a replica or client causes a panic";
    Linearizable, "linearizable", "the clients' histories are linearizable";
    CorrectMessagesVerify, "correct-messages-verify", "every message from a correct replica passes verification";
    Recovers, "recovers", "a replica recovers all its durable data after every crash";
    DamageIsFound, "damage-is-found", "disk damage is reported with its location, or loses nothing but an undetectable last write";
    NoAlarm, "no-alarm", "no correct replica halts or raises an alarm while at most f replicas are faulty";
    WitnessesTellAll, "witnesses-tell-all",
        "a recovery response reports the highest votes that its sender received from the restarted replica";
    WitnessesBeforeVotes, "witnesses-before-votes",
        "a restarted replica signs nothing until a quorum has reported its earlier votes";
    TheForgetfulHalt, "the-forgetful-halt", "a replica that is shown a vote that its disk has lost halts and signs nothing more";
    TheHaltedAreMute, "the-halted-are-mute",
        "a replica whose state differs from the certified state halts, and neither signs nor executes until repaired";
    LearnersAreMute, "learners-are-mute", "a learner sends no votes, wishes or heartbeats";
    QuietWithoutFaults, "quiet-without-faults", "without faults there are no suspicions or accusations, and views change only by rotation";
    RestsWithoutWork, "rests-without-work", "idle correct replicas stop at a checkpoint, and suspect nobody";
    ClientsAreKnown, "clients-are-known",
        "agreement and connection handling use the same clients and request windows as the replicated state";
    NoNeedlessViewChange, "no-needless-view-change",
        "no primary is replaced for delays that others cause, or when fewer than f + 1 replicas suspect it";
    SilentPrimariesAreLeft, "silent-primaries-are-left",
        "a primary that f + 1 backups cannot hear is replaced in time, even without requests";
    ViewsAreLeftTogether, "views-are-left-together", "a replica leaves a view only on a quorum of wishes, or by resigning as its primary";
    PrimariesTakeTurns, "primaries-take-turns", "from protocol version 3 on, a busy primary keeps its view for one term; before, it stays";
    TimeOutsFit, "time-outs-fit", "timeouts double after a quorum of views have failed and no sooner, and return to the base in a calm cluster";
    NoViewIsSkipped, "no-view-is-skipped", "a view change skips at most f views, and only those whose primaries correct replicas avoid";
    ProposalsAreFair, "proposals-are-fair",
        "a correct primary serves clients in turn and proposes no request that is already proposed or ordered";
    ViewsMeet, "views-meet", "once the network has healed, the correct replicas converge on one view";
    RequestsAreAnswered, "requests-are-answered",
        "once the network has healed, every request of a correct client is answered in time";
    FewViewsAreNeeded, "few-views-are-needed",
        "once the network has healed and the replicas are in one view, a request is answered within f + 1 views that are not skipped";
    LaggardsCatchUp, "laggards-catch-up",
        "once the network has healed, every correct replica reaches the same state and checkpoint as its peers";
    Deterministic, "deterministic", "the same seed gives the same run";
    OneChain, "one-chain", "every verified chain has the changes and ends that the agreed batches give, and no forged one verifies";
    ReadsAreFresh, "reads-are-fresh", "an unordered read returns a true state that holds every write that was committed before it";
    ReceiptsAreSound, "receipts-are-sound", "correct replicas attest only executed results, and only a true receipt verifies";
    WatchesAreExact, "watches-are-exact",
        "a watch delivers the model's events once and in order, and is told of a compaction only if its position is gone";
    LeasesLast, "leases-last", "no lease expires before a correct replica's clock has passed its last renewal's stamp plus its TTL";
    LeasesExpire, "leases-expire", "once the network has healed, every lease that is not renewed expires in time";
    LocksExclude, "locks-exclude",
        "a lock's holder is first in line, fencing tokens grow, and no two holders' leases are valid at once";
    RestoresAreExact, "restores-are-exact",
        "a restored backup or a salvage gives the model's state, and one that claims to be complete has every acknowledged write";
    RightsHold, "rights-hold", "a client changes and learns exactly what the policy and its user's roles allow, by every path";
    ForgersAreBlamed, "forgers-are-blamed",
        "a replica reports the sender of each invalid vote that it must verify, and nobody else, and lets no more of its votes wait";
    StateIsConsistent, "state-is-consistent", "the counters and indexes of the core and the store agree with their contents";
    DelayIsBounded, "delay-is-bounded", "f liars delay no request and no read beyond the bound, even if they never stop lying";
    ThroughputIsKept, "throughput-is-kept", "f liars leave correct clients most of the throughput that they would have without them";
    RegisterIsExact, "register-is-exact", "the register holds each approved action for ever, and shows a client exactly what it may read";
    PostingsAreTrue, "postings-are-true", "a list of proposals has no invented approval, and follows each posting that a quorum has saved";
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant that was violated.
    pub invariant: Invariant,
    /// A description of what the checker observed.
    pub detail: String,
}
