//! The names and descriptions of all invariants.

use std::fmt;

/// A property that must hold in every run. A correct replica is one that does not count as faulty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "`Display` describes each variant")]
pub enum Invariant {
    Agreement,
    OnePreparedDigest,
    NoContradiction,
    DurableBeforeSaid,
    NoVoteInALeftView,
    NothingGoesBack,
    WatermarksFollowCertificates,
    VotesInsideTheWindow,
    BodiesAreHeld,
    CommitNeedsCertificate,
    CommittedIsReproposed,
    NewViewFollows,
    ViewChangeTellsAll,
    ExecutedOnceInOrder,
    SameState,
    StableWasComputed,
    AnswersAreRight,
    RequestsAreSigned,
    TimeIsNear,
    NullChangesNothing,
    LimitsAreExact,
    Bounded,
    AnswersAreRationed,
    BodiesAreAskedAround,
    CertificatesAreSound,
    OnlyLiarsAreAccused,
    AuditIsJust,
    ContradictionsAreAccused,
    ProvenPrimariesAreLeft,
    EvidenceIsEverywhere,
    NothingForeign,
    TransferForgetsNothing,
    NoPanic,
    Linearizable,
    CorrectMessagesVerify,
    Recovers,
    DamageIsFound,
    NoAlarm,
    WitnessesTellAll,
    WitnessesBeforeVotes,
    TheForgetfulHalt,
    TheHaltedAreMute,
    LearnersAreMute,
    QuietWithoutFaults,
    RestsWithoutWork,
    ClientsAreKnown,
    NoNeedlessViewChange,
    SilentPrimariesAreLeft,
    TimeOutsFit,
    NoViewIsSkipped,
    ProposalsAreFair,
    ViewsMeet,
    RequestsAreAnswered,
    FewViewsAreNeeded,
    LaggardsCatchUp,
    Deterministic,
}

impl Invariant {
    /// The stable name for programs. `Display` gives a description.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Agreement => "agreement",
            Self::OnePreparedDigest => "one-prepared-digest",
            Self::NoContradiction => "no-contradiction",
            Self::DurableBeforeSaid => "durable-before-said",
            Self::NoVoteInALeftView => "no-vote-in-a-left-view",
            Self::NothingGoesBack => "nothing-goes-back",
            Self::WatermarksFollowCertificates => "watermarks-follow-certificates",
            Self::VotesInsideTheWindow => "votes-inside-the-window",
            Self::BodiesAreHeld => "bodies-are-held",
            Self::CommitNeedsCertificate => "commit-needs-certificate",
            Self::CommittedIsReproposed => "committed-is-reproposed",
            Self::NewViewFollows => "new-view-follows",
            Self::ViewChangeTellsAll => "view-change-tells-all",
            Self::ExecutedOnceInOrder => "executed-once-in-order",
            Self::SameState => "same-state",
            Self::StableWasComputed => "stable-was-computed",
            Self::AnswersAreRight => "answers-are-right",
            Self::RequestsAreSigned => "requests-are-signed",
            Self::TimeIsNear => "time-is-near",
            Self::NullChangesNothing => "null-changes-nothing",
            Self::LimitsAreExact => "limits-are-exact",
            Self::Bounded => "bounded",
            Self::AnswersAreRationed => "answers-are-rationed",
            Self::BodiesAreAskedAround => "bodies-are-asked-around",
            Self::CertificatesAreSound => "certificates-are-sound",
            Self::OnlyLiarsAreAccused => "only-liars-are-accused",
            Self::AuditIsJust => "audit-is-just",
            Self::ContradictionsAreAccused => "contradictions-are-accused",
            Self::ProvenPrimariesAreLeft => "proven-primaries-are-left",
            Self::EvidenceIsEverywhere => "evidence-is-everywhere",
            Self::NothingForeign => "nothing-foreign",
            Self::TransferForgetsNothing => "transfer-forgets-nothing",
            Self::NoPanic => "no-panic",
            Self::Linearizable => "linearizable",
            Self::CorrectMessagesVerify => "correct-messages-verify",
            Self::Recovers => "recovers",
            Self::DamageIsFound => "damage-is-found",
            Self::NoAlarm => "no-alarm",
            Self::WitnessesTellAll => "witnesses-tell-all",
            Self::WitnessesBeforeVotes => "witnesses-before-votes",
            Self::TheForgetfulHalt => "the-forgetful-halt",
            Self::TheHaltedAreMute => "the-halted-are-mute",
            Self::LearnersAreMute => "learners-are-mute",
            Self::QuietWithoutFaults => "quiet-without-faults",
            Self::RestsWithoutWork => "rests-without-work",
            Self::ClientsAreKnown => "clients-are-known",
            Self::NoNeedlessViewChange => "no-needless-view-change",
            Self::SilentPrimariesAreLeft => "silent-primaries-are-left",
            Self::TimeOutsFit => "time-outs-fit",
            Self::NoViewIsSkipped => "no-view-is-skipped",
            Self::ProposalsAreFair => "proposals-are-fair",
            Self::ViewsMeet => "views-meet",
            Self::RequestsAreAnswered => "requests-are-answered",
            Self::FewViewsAreNeeded => "few-views-are-needed",
            Self::LaggardsCatchUp => "laggards-catch-up",
            Self::Deterministic => "deterministic",
        }
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Agreement => {
                "all correct replicas commit the same batch at a sequence number, and never vote against a known commit"
            }
            Self::OnePreparedDigest => "all prepared certificates for one view and sequence number have the same digest",
            Self::NoContradiction => "no correct replica signs two digests for one view and sequence number, or for one checkpoint",
            Self::DurableBeforeSaid => {
                "a message is sent, or a vote counted, only after the records that it depends on are durable"
            }
            Self::NoVoteInALeftView => "no correct replica votes in a view below one that it has requested or entered",
            Self::NothingGoesBack => {
                "view and low watermark never decrease, even across restarts; execution falls back only as far as replay needs"
            }
            Self::WatermarksFollowCertificates => "the low watermark is the sequence number of the newest stable certificate",
            Self::VotesInsideTheWindow => "a replica votes only for sequence numbers between its watermarks",
            Self::BodiesAreHeld => "enough correct replicas durably hold each prepared or committed batch until it is stable",
            Self::CommitNeedsCertificate => "every commit is backed by a prepared certificate",
            Self::CommittedIsReproposed => {
                "every later new-view proposes a committed batch again, unless its checkpoint covers the batch"
            }
            Self::NewViewFollows => {
                "the proposals of a new-view follow from its view-change messages and span at most the log window"
            }
            Self::ViewChangeTellsAll => {
                "a view-change holds the latest prepared certificate for each sequence number above the low watermark"
            }
            Self::ExecutedOnceInOrder => "execution has no gaps, and each request takes effect once",
            Self::SameState => "all correct replicas have the same state and client table at each sequence number",
            Self::StableWasComputed => {
                "a stable checkpoint was computed by f + 1 correct replicas and is the only one at its sequence number"
            }
            Self::AnswersAreRight => "every reply of a correct replica matches the reference model",
            Self::RequestsAreSigned => "every executed request was signed by its client",
            Self::TimeIsNear => "no executed batch has a time ahead of every correct clock by more than the allowed drift",
            Self::NullChangesNothing => "a null request changes nothing",
            Self::LimitsAreExact => "a batch is valid at each limit of the genesis, and invalid just beyond it",
            Self::Bounded => "a replica's memory, queues and files stay within their limits",
            Self::AnswersAreRationed => "a replica answers repeated queries at a limited rate",
            Self::BodiesAreAskedAround => "a missing batch body is requested from each peer in turn",
            Self::CertificatesAreSound => "a certificate counts only distinct cluster members that really signed",
            Self::OnlyLiarsAreAccused => "only faulty replicas are accused, whether by evidence or of sending false state",
            Self::AuditIsJust => {
                "an audit names every double vote in correct replicas' journals; even altered records accuse no correct replica"
            }
            Self::ContradictionsAreAccused => "a correct replica that sees a provable lie holds evidence of it",
            Self::ProvenPrimariesAreLeft => {
                "a replica stops waiting for a primary that provably lied in its view or has requested a higher view"
            }
            Self::EvidenceIsEverywhere => "once the network has healed, evidence against a liar reaches all correct replicas",
            Self::NothingForeign => "no message from another cluster or epoch, or forged in a correct replica's name, is accepted",
            Self::TransferForgetsNothing => "neither state transfer nor journal compaction loses a promise or undoes execution",
            Self::NoPanic => "no input from a replica or client causes a panic",
            Self::Linearizable => "the clients' histories are linearizable",
            Self::CorrectMessagesVerify => "every message from a correct replica passes verification",
            Self::Recovers => "a replica recovers all its durable data after every crash",
            Self::DamageIsFound => "disk damage is reported with its location, or loses nothing but an undetectable last write",
            Self::NoAlarm => "no correct replica halts or raises an alarm while at most f replicas are faulty",
            Self::WitnessesTellAll => {
                "a recovery response reports the highest votes that its sender received from the restarted replica"
            }
            Self::WitnessesBeforeVotes => "a restarted replica signs nothing until a quorum has reported its earlier votes",
            Self::TheForgetfulHalt => "a replica that is shown a vote that its disk has lost halts and signs nothing more",
            Self::TheHaltedAreMute => {
                "a replica whose state differs from the certified state halts, and neither signs nor executes until repaired"
            }
            Self::LearnersAreMute => "a learner sends no votes, suspicions or heartbeats",
            Self::QuietWithoutFaults => "without faults there are no suspicions, view changes or accusations",
            Self::RestsWithoutWork => "idle correct replicas stop at a checkpoint and stay in their view",
            Self::ClientsAreKnown => {
                "agreement and connection handling use the same clients and request windows as the replicated state"
            }
            Self::NoNeedlessViewChange => {
                "no primary is replaced for delays that others cause, or when fewer than f + 1 replicas suspect it"
            }
            Self::SilentPrimariesAreLeft => "a primary that f + 1 backups cannot hear is replaced in time, even without requests",
            Self::TimeOutsFit => "timeouts double with each view change and halve with each checkpoint without one",
            Self::ProposalsAreFair => {
                "a correct primary serves clients in turn and proposes no request that is already proposed or ordered"
            }
            Self::NoViewIsSkipped => {
                "no correct replica requests a view more than one above the highest that a correct replica requested before"
            }
            Self::ViewsMeet => "once the network has healed, the correct replicas converge on one view",
            Self::RequestsAreAnswered => "once the network has healed, every request of a correct client is answered in time",
            Self::FewViewsAreNeeded => {
                "once the network has healed and the replicas are in one view, a request is answered within f + 1 views"
            }
            Self::LaggardsCatchUp => {
                "once the network has healed, every correct replica reaches the same state and checkpoint as its peers"
            }
            Self::Deterministic => "the same seed gives the same run",
        }
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.description())
    }
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant that was violated.
    pub invariant: Invariant,
    /// A description of what the checker observed.
    pub detail: String,
}
