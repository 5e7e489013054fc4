//! The `poison-batch` strategy: a primary that corrupts one client signature in every batch. The header is valid.

use crate::support::{Context, rewriting_bodies};
use pbft_crypto::Signature;
use pbft_crypto::seeded::Rng;
use pbft_message::{Blob, codec};
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let mut rng = Rng::new(context.seed);
    rewriting_bodies(&context.signer, move |body| poisoned(&mut rng, body))
}

/// The body with one signature corrupted. `None` for the null request.
fn poisoned(rng: &mut Rng, body: &Blob) -> Option<Blob> {
    // Decode the raw layout, bypassing the checks in `Batch`.
    let (time, mut requests): (u64, Vec<(Blob, Signature)>) = codec::decode(body).ok()?;
    let victim = rng.index(requests.len());
    let (_, signature) = requests.get_mut(victim)?;
    let mut bytes = *signature.as_bytes();
    *bytes.first_mut()? ^= 1;
    *signature = Signature::from_bytes(bytes);
    Some(codec::encode(&(time, requests)).into())
}
