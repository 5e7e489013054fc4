//! The list of strategies, with their command-line names, summaries and constructors.

use crate::self_harm::without_self_harm;
use crate::support::Context;
use crate::{primary, splicer, sync, traffic, view_change, votes};
use pbft_protocol::Outbound;
use pbft_protocol::agreement::Timing;
use std::str::FromStr;
use std::time::Duration;

/// Defines [`Strategy`] from rows of variant, command-line name and summary.
macro_rules! strategies {
    ($($variant:ident, $name:literal, $summary:literal;)*) => {
        /// A Byzantine behaviour.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Strategy {
            $(#[doc = $summary] $variant,)*
        }

        impl Strategy {
            /// All strategies.
            pub const ALL: [Self; 43] = [$(Self::$variant),*];

            /// The name on the command line.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// A one-line description, for `--help`.
            pub const fn summary(self) -> &'static str {
                match self { $(Self::$variant => $summary,)* }
            }
        }
    };
}

strategies! {
    Equivocate, "equivocate", "as primary, sends conflicting proposals to two halves of the cluster and votes for both";
    Belated, "belated", "as primary, skips one backup, then sends it a proposal that conflicts with the committed one";
    DoubleVote, "double-vote", "prepares and commits two digests for one sequence number";
    Mute, "mute", "sends no messages";
    MutePrimary, "mute-primary", "sends no messages while it is the primary";
    SlowPrimary, "slow-primary", "as primary, delays proposals by half of the timeout";
    Censor, "censor", "drops one client's requests";
    HoleMaker, "hole-maker", "as primary, skips sequence numbers";
    WindowRacer, "window-racer", "as primary, proposes at the high watermark, beyond it, and at the maximum sequence number";
    Usurper, "usurper", "proposes and starts views as a backup, and as the primary votes before its proposal is durable";
    BodyWithholder, "body-withholder", "as primary, proposes to at most f + 1 backups and serves no batch bodies";
    PoisonBatch, "poison-batch", "as primary, puts one bad client signature into each batch";
    MalformedBatch, "malformed-batch",
        "as primary, proposes batches that are empty, too large, badly encoded or hold an empty request";
    Reorderer, "reorderer", "as primary, orders duplicate requests and requests with reused timestamps";
    Stranger, "stranger", "as primary, orders requests from an unauthorised client";
    TimeRacer, "time-racer", "as primary, proposes batches dated in the future";
    SplitCommit, "split-commit", "lets one replica commit, then stalls";
    Deserter, "deserter", "as primary, abandons its view after proposing, then reports the lost batch as prepared";
    ViewChangeLiar, "view-change-liar", "omits prepared batches from its view changes, or reports an older checkpoint";
    ViewChangeForger, "view-change-forger", "puts invalid certificates into its view changes";
    NewViewLiar, "new-view-liar", "as new primary, sends proposals that do not follow from the view changes";
    NewViewForger, "new-view-forger", "as new primary, starts the view without a valid quorum of view changes";
    NewViewSplitter, "new-view-splitter", "as new primary, proposes too early and sends each half a different new-view";
    ViewChangeSpammer, "view-change-spammer", "requests ever higher views, up to a million ahead";
    Replayer, "replayer", "resends old messages to random peers, some signed for another cluster or epoch";
    CheckpointLiar, "checkpoint-liar", "signs false checkpoints, some far ahead";
    CertificateForger, "certificate-forger", "sends invalid commit and checkpoint certificates";
    FalseWitness, "false-witness", "accuses correct replicas falsely, and shows them votes that they never cast";
    BadSigner, "bad-signer", "corrupts the signature on half of its signed messages and forwarded requests";
    StatusLiar, "status-liar", "misreports its progress, and tells each peer other wishes about the next primary";
    Flooder, "flooder", "floods peers with requests for retransmissions and batch bodies";
    WrongReplier, "wrong-replier", "sends clients false replies and false events";
    SmallScopeMutator, "small-scope-mutator", "slightly alters one field in some messages";
    SelectiveSender, "selective-sender", "sends to fewer replicas than a quorum";
    StateTransferPoisoner, "state-transfer-poisoner",
        "answers state transfer requests with false data, tiny pieces, refusals or silence";
    Splicer, "splicer", "combines validly signed messages into invalid certificates, view changes, new-views and evidence";
    Trickler, "trickler", "offers and announces large bodies, then sends them very slowly or never";
    VoteHider, "vote-hider", "omits its votes from its view changes";
    VoteInventor, "vote-inventor", "reports votes that it never cast in its view changes";
    VoteWithholder, "vote-withholder", "sends every third PREPARE to only one replica, and sends no COMMIT";
    Swapper, "swapper", "as primary, holds its proposals for most of the timeout, then sends them in reverse order";
    Padder, "padder", "as primary, pads its batches, and orders one small request of each client just in time";
    FalseReporter, "false-reporter", "misreports what a service program has computed, and withholds or forges the outcome";
}

/// The error for an unknown strategy name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a strategy: use one of {names}, optionally as intermittent:NAME", names = names())]
pub struct UnknownStrategy(String);

fn names() -> String {
    Strategy::ALL.map(Strategy::name).join(", ")
}

impl Strategy {
    /// The list of strategies for `--help`.
    pub fn help() -> String {
        let line = |strategy: Self| format!("\n  {:<20}  {}", strategy.name(), strategy.summary());
        let lines: String = Self::ALL.into_iter().map(line).collect();
        format!("Strategies (as intermittent:NAME, the replica is honest until it sees a view change):{lines}")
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
            | Self::Deserter
            | Self::Trickler
            | Self::Swapper
            | Self::Padder => Some(0),
            Self::NewViewLiar | Self::NewViewForger | Self::NewViewSplitter => Some(1),
            _ => None,
        }
    }

    /// Builds the hook to install between the replica and the network, for a cluster with the default timeout.
    pub fn outbound(self, context: &Context) -> Outbound {
        self.outbound_with_timeout(context, Timing::default().base_timeout)
    }

    /// Builds the hook for a cluster with this base timeout, which determines the delays of the slow primaries.
    #[doc(hidden)]
    pub fn outbound_with_timeout(self, context: &Context, base_timeout: Duration) -> Outbound {
        let lie = match self {
            Self::Equivocate => primary::equivocator::outbound(context),
            Self::Belated => primary::belated::outbound(context),
            Self::FalseReporter => votes::false_reporter::outbound(context),
            Self::DoubleVote => votes::double_voter::outbound(context),
            Self::Mute => traffic::mute::outbound(),
            Self::MutePrimary => primary::mute_primary::outbound(context),
            Self::SlowPrimary => primary::slow_primary::outbound(context, base_timeout),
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
            Self::WrongReplier => traffic::wrong_replier::outbound(context),
            Self::SmallScopeMutator => votes::small_scope_mutator::outbound(context),
            Self::SelectiveSender => traffic::selective_sender::outbound(context),
            Self::StateTransferPoisoner => sync::state_transfer_poisoner::outbound(context),
            Self::Trickler => sync::trickler::outbound(context),
            Self::VoteHider => view_change::vote_hider::outbound(context),
            Self::VoteInventor => view_change::vote_inventor::outbound(context),
            Self::VoteWithholder => votes::vote_withholder::outbound(context),
            Self::Swapper => primary::swapper::outbound(context, base_timeout),
            Self::Padder => primary::padder::outbound(context, base_timeout),
            // Its evidence against itself is invalid, and must be sent.
            Self::Splicer => return splicer::outbound(context),
        };
        without_self_harm(context, lie)
    }
}

impl FromStr for Strategy {
    type Err = UnknownStrategy;

    fn from_str(text: &str) -> Result<Self, UnknownStrategy> {
        Self::ALL.into_iter().find(|strategy| strategy.name() == text).ok_or_else(|| UnknownStrategy(text.to_owned()))
    }
}
