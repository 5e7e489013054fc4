use crate::support::Context;
use crate::{primary, sync, traffic, view_change, votes};
use pbft_message::{Message, ReplicaId};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::str::FromStr;

/// A way to lie. What each does stands in its [`summary`](Strategy::summary), and in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the summaries say it")]
pub enum Strategy {
    Equivocate,
    Belated,
    DoubleVote,
    Mute,
    MutePrimary,
    SlowPrimary,
    Censor,
    HoleMaker,
    WindowRacer,
    Usurper,
    BodyWithholder,
    PoisonBatch,
    MalformedBatch,
    Reorderer,
    Stranger,
    TimeRacer,
    SplitCommit,
    Deserter,
    ViewChangeLiar,
    ViewChangeForger,
    NewViewLiar,
    NewViewForger,
    NewViewSplitter,
    ViewChangeSpammer,
    Replayer,
    CheckpointLiar,
    CertificateForger,
    FalseWitness,
    BadSigner,
    StatusLiar,
    Flooder,
    WrongReplier,
    SmallScopeMutator,
    SelectiveSender,
    StateTransferPoisoner,
}

/// The name is no strategy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is no strategy: one of {names}, each also as intermittent:NAME", names = names())]
pub struct UnknownStrategy(String);

fn names() -> String {
    Strategy::ALL.map(Strategy::name).join(", ")
}

impl Strategy {
    /// All of them.
    pub const ALL: [Self; 35] = [
        Self::Equivocate,
        Self::Belated,
        Self::DoubleVote,
        Self::Mute,
        Self::MutePrimary,
        Self::SlowPrimary,
        Self::Censor,
        Self::HoleMaker,
        Self::WindowRacer,
        Self::Usurper,
        Self::BodyWithholder,
        Self::PoisonBatch,
        Self::MalformedBatch,
        Self::Reorderer,
        Self::Stranger,
        Self::TimeRacer,
        Self::SplitCommit,
        Self::Deserter,
        Self::ViewChangeLiar,
        Self::ViewChangeForger,
        Self::NewViewLiar,
        Self::NewViewForger,
        Self::NewViewSplitter,
        Self::ViewChangeSpammer,
        Self::Replayer,
        Self::CheckpointLiar,
        Self::CertificateForger,
        Self::FalseWitness,
        Self::BadSigner,
        Self::StatusLiar,
        Self::Flooder,
        Self::WrongReplier,
        Self::SmallScopeMutator,
        Self::SelectiveSender,
        Self::StateTransferPoisoner,
    ];

    /// The name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Equivocate => "equivocate",
            Self::Belated => "belated",
            Self::DoubleVote => "double-vote",
            Self::Mute => "mute",
            Self::MutePrimary => "mute-primary",
            Self::SlowPrimary => "slow-primary",
            Self::Censor => "censor",
            Self::HoleMaker => "hole-maker",
            Self::WindowRacer => "window-racer",
            Self::Usurper => "usurper",
            Self::BodyWithholder => "body-withholder",
            Self::PoisonBatch => "poison-batch",
            Self::MalformedBatch => "malformed-batch",
            Self::Reorderer => "reorderer",
            Self::Stranger => "stranger",
            Self::TimeRacer => "time-racer",
            Self::SplitCommit => "split-commit",
            Self::Deserter => "deserter",
            Self::ViewChangeLiar => "view-change-liar",
            Self::ViewChangeForger => "view-change-forger",
            Self::NewViewLiar => "new-view-liar",
            Self::NewViewForger => "new-view-forger",
            Self::NewViewSplitter => "new-view-splitter",
            Self::ViewChangeSpammer => "view-change-spammer",
            Self::Replayer => "replayer",
            Self::CheckpointLiar => "checkpoint-liar",
            Self::CertificateForger => "certificate-forger",
            Self::FalseWitness => "false-witness",
            Self::BadSigner => "bad-signer",
            Self::StatusLiar => "status-liar",
            Self::Flooder => "flooder",
            Self::WrongReplier => "wrong-replier",
            Self::SmallScopeMutator => "small-scope-mutator",
            Self::SelectiveSender => "selective-sender",
            Self::StateTransferPoisoner => "state-transfer-poisoner",
        }
    }

    /// What it does, in one line.
    pub const fn summary(self) -> &'static str {
        match self {
            Self::Equivocate => "as primary one proposal to one half, another to the rest; votes for both",
            Self::Belated => "as primary leaves one backup out, and proposes to it what contradicts what the others committed",
            Self::DoubleVote => "prepares and commits two digests for one number",
            Self::Mute => "says nothing at all",
            Self::MutePrimary => "says nothing while it is primary",
            Self::SlowPrimary => "as primary proposes just inside the time-out",
            Self::Censor => "leaves one client out",
            Self::HoleMaker => "as primary skips sequence numbers",
            Self::WindowRacer => "as primary proposes at the end of the window, beyond it, and at the very last number",
            Self::Usurper => "proposes and opens views where another is primary, and prepares where it is primary itself",
            Self::BodyWithholder => "as primary proposes to f + 1 backups or fewer, and serves no body",
            Self::PoisonBatch => "as primary puts one bad client signature into each batch",
            Self::MalformedBatch => "as primary proposes what is no batch: empty, too large, cut, or with a request for nothing",
            Self::Reorderer => "as primary orders requests again, and others with timestamps that were used",
            Self::Stranger => "as primary orders requests of a client that nobody knows",
            Self::TimeRacer => "as primary proposes batches of a time that has not come",
            Self::SplitCommit => "lets one replica commit, then stalls",
            Self::Deserter => "as primary leaves right behind its proposal, and later reports as prepared what nobody has any more",
            Self::ViewChangeLiar => "reports less than it prepared, or an older stable checkpoint",
            Self::ViewChangeForger => "reports certificates that prove nothing",
            Self::NewViewLiar => "as new primary proposes what does not follow from the view-changes",
            Self::NewViewForger => "as new primary opens the view with view-changes that are no quorum",
            Self::NewViewSplitter => "as new primary proposes before the view begins, and opens it otherwise for each half",
            Self::ViewChangeSpammer => "wants ever higher views, up to a million ahead",
            Self::Replayer => "sends old messages again, to anyone, some signed for another cluster or epoch",
            Self::CheckpointLiar => "signs false states, also of numbers far ahead",
            Self::CertificateForger => "sends certificates of commits and checkpoints that prove nothing",
            Self::FalseWitness => "accuses correct replicas falsely, and shows them votes that they never cast",
            Self::BadSigner => {
                "sends half of its votes, proposals and view changes, and of requests, with a signature that is none"
            }
            Self::StatusLiar => "lies about where it stands, suspects everyone, and gives signs of life in the primary's place",
            Self::Flooder => "asks without end: for all that it might have missed, and for one body hundreds of times",
            Self::WrongReplier => "gives clients false answers",
            Self::SmallScopeMutator => "alters one field of some messages, by one",
            Self::SelectiveSender => "talks to less than a quorum",
            Self::StateTransferPoisoner => "serves false states, crumbs, silence, and says that what it has is gone",
        }
    }

    /// The first view whose primary it must be to do its harm, if only primaries can.
    pub const fn leads(self) -> Option<u32> {
        match self {
            Self::Equivocate
            | Self::Belated
            | Self::MutePrimary
            | Self::SlowPrimary
            | Self::Censor
            | Self::HoleMaker
            | Self::WindowRacer
            | Self::BodyWithholder
            | Self::PoisonBatch
            | Self::MalformedBatch
            | Self::Reorderer
            | Self::Stranger
            | Self::TimeRacer
            | Self::SplitCommit
            | Self::Deserter => Some(0),
            Self::NewViewLiar | Self::NewViewForger | Self::NewViewSplitter => Some(1),
            _ => None,
        }
    }

    /// What stands between the replica and the network.
    pub fn outbound(self, context: &Context) -> Outbound {
        let lie = match self {
            Self::Equivocate => primary::equivocator::outbound(context),
            Self::Belated => primary::belated::outbound(context),
            Self::DoubleVote => votes::double_voter::outbound(context),
            Self::Mute => traffic::mute::outbound(),
            Self::MutePrimary => primary::mute_primary::outbound(context),
            Self::SlowPrimary => primary::slow_primary::outbound(context),
            Self::Censor => primary::censor::outbound(context),
            Self::HoleMaker => primary::hole_maker::outbound(context),
            Self::WindowRacer => primary::window_racer::outbound(context),
            Self::Usurper => primary::usurper::outbound(context),
            Self::BodyWithholder => primary::body_withholder::outbound(context),
            Self::PoisonBatch => primary::poison_batch::outbound(context),
            Self::MalformedBatch => primary::malformed_batch::outbound(context),
            Self::Reorderer => primary::reorderer::outbound(context),
            Self::Stranger => primary::stranger::outbound(context),
            Self::TimeRacer => primary::time_racer::outbound(context),
            Self::SplitCommit => primary::split_commit::outbound(context),
            Self::Deserter => view_change::deserter::outbound(context),
            Self::ViewChangeLiar => view_change::view_change_liar::outbound(context),
            Self::ViewChangeForger => view_change::view_change_forger::outbound(context),
            Self::NewViewLiar => view_change::new_view_liar::outbound(context),
            Self::NewViewForger => view_change::new_view_forger::outbound(context),
            Self::NewViewSplitter => view_change::new_view_splitter::outbound(context),
            Self::ViewChangeSpammer => view_change::view_change_spammer::outbound(context),
            Self::Replayer => traffic::replayer::outbound(context),
            Self::CheckpointLiar => votes::checkpoint_liar::outbound(context),
            Self::CertificateForger => votes::certificate_forger::outbound(context),
            Self::FalseWitness => votes::false_witness::outbound(context),
            Self::BadSigner => votes::bad_signer::outbound(context),
            Self::StatusLiar => sync::status_liar::outbound(context),
            Self::Flooder => sync::flooder::outbound(context),
            Self::WrongReplier => traffic::wrong_replier::outbound(),
            Self::SmallScopeMutator => votes::small_scope_mutator::outbound(context),
            Self::SelectiveSender => traffic::selective_sender::outbound(context),
            Self::StateTransferPoisoner => sync::state_transfer_poisoner::outbound(context),
        };
        discreet(context.signer.replica(), lie)
    }
}

/// No liar testifies against itself, though the honest replica behind it would. Nor does it answer with votes before that one has
/// signed any: who comes back would be shown what its journal lacks, and halt (R16).
fn discreet(own: ReplicaId, mut lie: Outbound) -> Outbound {
    let testifies = move |outgoing: &Outgoing| match outgoing {
        Outgoing::Replica(_, Message::Evidence(evidence)) => evidence.accused().0 == own,
        _ => false,
    };
    let mut has_signed = false;
    Box::new(move |now, traffic| {
        let is_answer = matches!(traffic, Traffic::Received { .. });
        has_signed |= matches!(&traffic, Traffic::Leaving { message, .. } if is_vote(message));
        let mut leaving = lie(now, traffic);
        let is_early =
            |outgoing: &Outgoing| is_answer && !has_signed && matches!(outgoing, Outgoing::Replica(_, message) if is_vote(message));
        leaving.retain(|outgoing| !testifies(outgoing) && !is_early(outgoing));
        leaving
    })
}

/// What only who takes part in agreement signs.
const fn is_vote(message: &Message) -> bool {
    matches!(
        message,
        Message::PrePrepare { .. }
            | Message::Prepare { .. }
            | Message::Commit(_)
            | Message::Checkpoint(_)
            | Message::ViewChange(_)
            | Message::NewView(_)
    )
}

impl FromStr for Strategy {
    type Err = UnknownStrategy;

    fn from_str(text: &str) -> Result<Self, UnknownStrategy> {
        Self::ALL.into_iter().find(|strategy| strategy.name() == text).ok_or_else(|| UnknownStrategy(text.to_owned()))
    }
}
