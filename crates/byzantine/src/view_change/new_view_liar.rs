//! The `new-view-liar` strategy: a new primary whose pre-prepares do not follow from its valid view changes.
//!
//! It replaces a prepared batch with the null request or another digest, drops the last pre-prepare, or adds one. All replicas get
//! the same message.

use crate::support::{Context, new_views, rewriting};
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{Message, NULL_DIGEST, NewView, SequenceNumber};
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    rewriting(move |_, _, message| match message {
        Message::NewView(new_view) if new_view.replica == context.signer.replica() => {
            let lie = false_proposals(&mut Rng::for_stream(context.seed, new_view.view.0), &new_view);
            let lie = new_views::with(&context.signer, new_view.view, new_view.view_changes.clone(), lie);
            vec![Message::NewView(lie)]
        }
        other => vec![other],
    })
}

fn false_proposals(rng: &mut Rng, new_view: &NewView) -> Vec<(SequenceNumber, Digest)> {
    let mut proposals: Vec<_> = new_view.pre_prepares.iter().map(|header| (header.sequence, header.digest)).collect();
    let prepared: Vec<usize> = (0..).zip(&proposals).filter(|(_, (_, d))| *d != NULL_DIGEST).map(|(index, _)| index).collect();
    let victim = rng.choose(&prepared).and_then(|index| proposals.get_mut(*index));
    match (rng.below(4), victim) {
        (0, Some((_, digest))) => *digest = NULL_DIGEST,
        (1, Some((_, digest))) => *digest = Digest::of("another batch", &[digest.as_bytes()]),
        (2, Some(_)) => drop(proposals.pop()),
        _ => {
            let lows = new_view.view_changes.iter().map(|change| change.low_watermark());
            let last = proposals.last().map(|(sequence, _)| *sequence).or_else(|| lows.max()).unwrap_or_default();
            proposals.push((last.next(), NULL_DIGEST));
        }
    }
    proposals
}
