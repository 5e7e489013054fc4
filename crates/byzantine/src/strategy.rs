//! The list of strategies, with their command-line names, summaries and constructors.

use crate::support::Context;
use crate::{primary, sync, traffic, view_change, votes};
use pbft_message::{Message, ReplicaId};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::str::FromStr;

/// A Byzantine behaviour. See [`summary`](Strategy::summary) for a description of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "`summary` describes each variant")]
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

/// The error for an unknown strategy name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a strategy: use one of {names}, optionally as intermittent:NAME", names = names())]
pub struct UnknownStrategy(String);

fn names() -> String {
    Strategy::ALL.map(Strategy::name).join(", ")
}

impl Strategy {
    /// All strategies.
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

    /// A one-line description, for `--help`.
    pub const fn summary(self) -> &'static str {
        match self {
            Self::Equivocate => "as primary, sends conflicting proposals to two halves of the cluster and votes for both",
            Self::Belated => "as primary, skips one backup, then sends it a proposal that conflicts with the committed one",
            Self::DoubleVote => "prepares and commits two digests for one sequence number",
            Self::Mute => "sends no messages",
            Self::MutePrimary => "sends no messages while it is the primary",
            Self::SlowPrimary => "as primary, delays proposals until just before the timeout",
            Self::Censor => "drops one client's requests",
            Self::HoleMaker => "as primary, skips sequence numbers",
            Self::WindowRacer => "as primary, proposes at the high watermark, beyond it, and at the maximum sequence number",
            Self::Usurper => "proposes and starts views as a backup, and sends prepares as the primary",
            Self::BodyWithholder => "as primary, proposes to at most f + 1 backups and serves no batch bodies",
            Self::PoisonBatch => "as primary, puts one bad client signature into each batch",
            Self::MalformedBatch => {
                "as primary, proposes batches that are empty, too large, badly encoded or hold an empty request"
            }
            Self::Reorderer => "as primary, orders duplicate requests and requests with reused timestamps",
            Self::Stranger => "as primary, orders requests from an unauthorised client",
            Self::TimeRacer => "as primary, proposes batches dated in the future",
            Self::SplitCommit => "lets one replica commit, then stalls",
            Self::Deserter => "as primary, abandons its view after proposing, then reports the lost batch as prepared",
            Self::ViewChangeLiar => "omits prepared batches from its view changes, or reports an older checkpoint",
            Self::ViewChangeForger => "puts invalid certificates into its view changes",
            Self::NewViewLiar => "as new primary, sends proposals that do not follow from the view changes",
            Self::NewViewForger => "as new primary, starts the view without a valid quorum of view changes",
            Self::NewViewSplitter => "as new primary, proposes too early and sends each half a different new-view",
            Self::ViewChangeSpammer => "requests ever higher views, up to a million ahead",
            Self::Replayer => "resends old messages to random peers, some signed for another cluster or epoch",
            Self::CheckpointLiar => "signs false checkpoints, some far ahead",
            Self::CertificateForger => "sends invalid commit and checkpoint certificates",
            Self::FalseWitness => "accuses correct replicas falsely, and shows them votes that they never cast",
            Self::BadSigner => "corrupts the signature on half of its signed messages and forwarded requests",
            Self::StatusLiar => "misreports its progress, suspects every primary and fakes the primary's heartbeats",
            Self::Flooder => "floods peers with requests for retransmissions and batch bodies",
            Self::WrongReplier => "sends clients false replies",
            Self::SmallScopeMutator => "slightly alters one field in some messages",
            Self::SelectiveSender => "sends to fewer replicas than a quorum",
            Self::StateTransferPoisoner => "answers state transfer requests with false data, tiny pieces, refusals or silence",
        }
    }

    /// The view in which the replica must be the primary for the strategy to take effect. `None` if it works in any role.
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

    /// Builds the hook to install between the replica and the network.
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
        without_self_harm(context.signer.replica(), lie)
    }
}

/// Filters out messages with which a strategy would defeat itself:
///
/// - evidence against this replica, which the honest replica behind the hook would send;
/// - votes in answer to a message, before the wrapped replica has signed any. A recovering replica would be shown votes that its
///   journal lacks, and halt (R16).
fn without_self_harm(own: ReplicaId, mut lie: Outbound) -> Outbound {
    let accuses_self = move |outgoing: &Outgoing| match outgoing {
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
        leaving.retain(|outgoing| !accuses_self(outgoing) && !is_early(outgoing));
        leaving
    })
}

/// Whether only a voting replica signs this message.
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
