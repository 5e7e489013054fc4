//! The `selective-sender` strategy: sends to only one or two fewer peers than a quorum, and picks new ones every few seconds.

use crate::support::{Context, rewriting};
use pbft_crypto::seeded::Rng;
use pbft_message::ReplicaId;
use pbft_protocol::Outbound;
use std::collections::BTreeSet;

/// The time between changes of the receiver set.
const PERIOD_SECONDS: u64 = 5;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    rewriting(move |now, to, message| {
        let listens = listeners(&context, now.monotonic.as_secs() / PERIOD_SECONDS).contains(&to);
        if listens { vec![message] } else { Vec::new() }
    })
}

fn listeners(context: &Context, period: u64) -> BTreeSet<ReplicaId> {
    let mut rng = Rng::for_stream(context.seed, period);
    let fewer = rng.index(2);
    let count = context.authenticator.genesis().quorum().saturating_sub(1).saturating_sub(fewer);
    rng.subset(context.peers(), count)
}
