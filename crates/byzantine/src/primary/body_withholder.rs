//! The `body-withholder` strategy: a primary that sends proposals to at most f + 1 backups, chosen per view.
//!
//! It serves no batch bodies, so the other backups must fetch them from each other.

use crate::support::{Context, rewriting};
use pbft_crypto::seeded::Rng;
use pbft_message::{Message, ReplicaId, View};
use pbft_protocol::Outbound;
use std::collections::BTreeSet;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    rewriting(move |_, to, message| match message {
        Message::PrePrepare { header, body } if header.replica == context.signer.replica() => {
            let favoured = favoured(&context, header.view).contains(&to);
            if favoured { vec![Message::PrePrepare { header, body }] } else { Vec::new() }
        }
        Message::Body(_) | Message::Committed { .. } => Vec::new(),
        other => vec![other],
    })
}

/// The backups that get proposals in this view.
fn favoured(context: &Context, view: View) -> BTreeSet<ReplicaId> {
    let mut rng = Rng::for_stream(context.seed, view.0);
    let max_count = context.authenticator.genesis().weak_quorum() as u64;
    let count = usize::try_from(rng.below(max_count).saturating_add(1)).unwrap_or(1);
    rng.subset(context.peers(), count)
}
