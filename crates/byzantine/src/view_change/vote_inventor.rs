//! The `vote-inventor` strategy: reports a vote from the latest possible view at every sequence number of its log (R32).
//!
//! Where it has seen a correct replica vote, it backs the oldest such batch, which a later view may have replaced. Elsewhere it names a
//! batch that does not exist.

use crate::support::{Context, FalseViewChanges, Recent};
use pbft_crypto::Digest;
use pbft_message::{Message, PreparedCertificate, SequenceNumber, View, ViewChange};
use pbft_protocol::{Outbound, Outgoing, Traffic};

pub fn outbound(context: &Context) -> Outbound {
    let window = context.authenticator.genesis().parameters.log_window;
    let mut changes = FalseViewChanges::new(&context.signer);
    let mut seen: Recent<SequenceNumber, Digest> = Recent::new(1024);
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => {
            match message {
                Message::Prepare { prepare, .. } => _ = seen.get_or(prepare.sequence, || prepare.digest),
                Message::ViewChange(change) => change.votes().for_each(|vote| _ = seen.get_or(vote.sequence, || vote.digest)),
                _ => {}
            }
            Vec::new()
        }
        Traffic::Leaving { to, message } => {
            vec![Outgoing::Replica(to, changes.replace(*message, |change| invent(change, window, &seen)))]
        }
        other => other.unchanged(),
    })
}

fn invent(change: &ViewChange, window: u64, seen: &Recent<SequenceNumber, Digest>) -> ViewChange {
    let vote = |offset: u64| {
        let sequence = change.low_watermark().plus(offset);
        let digest = seen.get(&sequence).copied().unwrap_or_else(|| Digest::of("an invented batch", &[&sequence.0.to_le_bytes()]));
        PreparedCertificate::reported_vote(View(change.view.0.saturating_sub(1)), sequence, digest)
    };
    let mut prepared: Vec<PreparedCertificate> = change.certificates().cloned().chain((1..=window).map(vote)).collect();
    prepared.sort_by_key(PreparedCertificate::sort_key);
    ViewChange { prepared, ..change.clone() }
}
