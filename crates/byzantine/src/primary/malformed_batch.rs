//! The `malformed-batch` strategy: a primary that proposes invalid batch bodies.
//!
//! A body is empty, too large, padded or truncated, or holds a request without operations. Header and signatures are valid.

use crate::support::{Context, rewriting_bodies};
use pbft_crypto::seeded::Rng;
use pbft_crypto::{SecretKey, Signature};
use pbft_message::{Blob, Blobs, ClientId, Request, Timestamp, codec, sign_request};
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let mut rng = Rng::new(context.seed);
    let context = context.clone();
    rewriting_bodies(&context.signer.clone(), move |body| malformed(&context, &mut rng, body))
}

/// A random malformed variant of the body. `None` for the null request.
fn malformed(context: &Context, rng: &mut Rng, body: &Blob) -> Option<Blob> {
    // Decode the raw layout, bypassing the checks in `Batch`.
    let (time, mut requests): (u64, Vec<(Blob, Signature)>) = codec::decode(body).ok()?;
    match rng.below(5) {
        0 => requests.clear(),
        1 => {
            let one = requests.first()?.clone();
            let max_bytes = context.authenticator.genesis().parameters.max_batch_bytes;
            let count = max_bytes.checked_div(one.0.len())?.saturating_add(1);
            requests = vec![one; count];
        }
        2 => requests.push(empty_request(context)?),
        odd => {
            let mut bytes = body.to_vec();
            if odd == 3 {
                bytes.push(0)
            } else {
                _ = bytes.pop()
            }
            return Some(bytes.into());
        }
    }
    Some(codec::encode(&(time, requests)).into())
}

/// A signed request without operations.
fn empty_request(context: &Context) -> Option<(Blob, Signature)> {
    let key = SecretKey::from_seed(&[0xCD; 32]);
    let request = Request { client: ClientId(key.public()), timestamp: Timestamp(1), operations: Blobs::new::<&[u8]>(&[]) };
    codec::decode(&codec::encode(&sign_request(request, context.authenticator.request_domain(), &key))).ok()
}
