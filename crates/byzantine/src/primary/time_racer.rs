//! The `time-racer` strategy: a primary that dates otherwise valid batches seconds, an hour or as far as possible ahead.

use crate::support::{Context, rewriting_bodies};
use pbft_crypto::Signature;
use pbft_crypto::seeded::Rng;
use pbft_message::{Blob, codec};
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let mut rng = Rng::new(context.seed);
    rewriting_bodies(&context.signer, move |body| advanced(&mut rng, body))
}

/// The body with its time advanced by a random number of microseconds, possibly 0. `None` for the null request.
fn advanced(rng: &mut Rng, body: &Blob) -> Option<Blob> {
    // Decode the raw layout, bypassing the checks in `Batch`.
    let (time, requests): (u64, Vec<(Blob, Signature)>) = codec::decode(body).ok()?;
    let ahead = rng.choose(&[0, 4_000_000, 12_000_000, 3_600_000_000, u64::MAX]).copied()?;
    Some(codec::encode(&(time.saturating_add(ahead), requests)).into())
}
