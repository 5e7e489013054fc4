//! The `split-commit` strategy: lets exactly one replica commit, then stalls.
//!
//! As primary, it sends a view's first batch to just enough backups to prepare, and its COMMIT to only one of them, the favourite.
//! It then stays silent until the view changes. As a backup, it sends its votes only to the favourite.

use crate::support::{Context, ViewTracker, rewriting};
use pbft_crypto::seeded::Rng;
use pbft_message::{Message, ReplicaId, SequenceNumber, View};
use pbft_protocol::Outbound;
use std::collections::BTreeSet;

pub fn outbound(context: &Context) -> Outbound {
    let mut split = Split { context: context.clone(), view: ViewTracker::default(), first: None, stalled: None };
    rewriting(move |_, to, message| if split.passes(to, &message) { vec![message] } else { Vec::new() })
}

struct Split {
    context: Context,
    view: ViewTracker,
    /// The view and sequence number of the view's first proposal.
    first: Option<(View, SequenceNumber)>,
    /// The view in which the favourite was sent its commit.
    stalled: Option<View>,
}

impl Split {
    fn passes(&mut self, to: ReplicaId, message: &Message) -> bool {
        let view = self.view.observe(message);
        let (favourite, enough) = chosen(&self.context, view);
        let favoured = favourite == Some(to);
        if !self.context.is_primary(view) {
            return favoured || !matches!(message, Message::Prepare { .. } | Message::Commit(_));
        }
        match message {
            Message::ViewChange(_) | Message::NewView(_) => true,
            Message::PrePrepare { header, .. } => {
                if self.first.is_none_or(|(first, _)| first != view) {
                    self.first = Some((view, header.sequence));
                }
                self.first == Some((header.view, header.sequence)) && enough.contains(&to)
            }
            Message::Commit(commit) if favoured => {
                if self.first == Some((view, commit.sequence)) {
                    self.stalled = Some(view);
                }
                true
            }
            Message::Commit(_) | Message::Committed { .. } => false,
            _ => self.stalled != Some(view),
        }
    }
}

/// The favourite, and a minimal set of backups that can prepare and includes it. Chosen per view.
fn chosen(context: &Context, view: View) -> (Option<ReplicaId>, BTreeSet<ReplicaId>) {
    let mut rng = Rng::for_stream(context.seed, view.0);
    let backups = context.authenticator.genesis().quorum().saturating_sub(1);
    let enough = rng.subset(context.peers(), backups);
    (enough.first().copied(), enough)
}
