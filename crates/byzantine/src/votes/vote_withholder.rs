//! The `vote-withholder` strategy: lets only one replica commit some batches on the fast path (R31).
//!
//! It sends every third PREPARE to a single peer, which is rare enough for the others to keep waiting for its votes. It never sends
//! COMMIT, so they need that of the peer that has already committed.

use crate::support::{Context, rewriting};
use pbft_crypto::seeded::Rng;
use pbft_message::Message;
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let (seed, peers) = (context.seed, context.peers());
    rewriting(move |_, to, message| {
        let is_withheld = match &message {
            Message::Prepare { prepare, .. } => {
                prepare.sequence.0.is_multiple_of(3) && Rng::for_stream(seed, prepare.sequence.0).choose(&peers) != Some(&to)
            }
            other => matches!(other, Message::Commit(_) | Message::Committed { .. } | Message::Certified(_)),
        };
        if is_withheld { Vec::new() } else { vec![message] }
    })
}
