//! The `stranger` strategy: a primary that adds a request from an unauthorised client to every batch.
//!
//! The request is a copy of the batch's first one, signed with the unknown key.

use crate::support::{Context, rewriting_bodies};
use pbft_crypto::SecretKey;
use pbft_message::{Blob, ClientId, Request, Signed, codec, sign_request};
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let mut seed = [0xAB; 32];
    seed.iter_mut().zip(context.seed.to_le_bytes()).for_each(|(byte, of_seed)| *byte = of_seed);
    let stranger = SecretKey::from_seed(&seed);
    let domain = *context.authenticator.request_domain();
    let max_bytes = context.authenticator.genesis().parameters.max_batch_bytes;
    rewriting_bodies(&context.signer, move |body| {
        let (time, mut requests): (u64, Vec<Signed<Request>>) = codec::decode(body).ok()?;
        let client = ClientId(stranger.public());
        let request = Request { client, ..(**requests.first()?).clone() };
        requests.push(sign_request(request, &domain, &stranger));
        Some(Blob::from(codec::encode(&(time, requests)))).filter(|body| body.len() <= max_bytes)
    })
}
