//! The `reorderer` strategy: a primary that orders requests again.
//!
//! It adds requests that it has seen to its batches. They may be already ordered, already in the same batch, or reuse another
//! request's timestamp. The batches are valid.

use crate::support::{Context, ProposalCache, Recent, send_to};
use pbft_crypto::Signature;
use pbft_crypto::seeded::Rng;
use pbft_message::{Blob, Message, PrePrepare, Request, Signer, batch_digest, codec};
use pbft_protocol::{Outbound, Traffic};
use std::collections::BTreeMap;

/// The number of batches that the primary proposes unchanged, while it collects requests to repeat. It cannot collect them later:
/// its own replica stalls at the first altered batch, because the backups vote for a digest that the replica did not propose.
const HONEST_SEQUENCES: u64 = 8;

/// An encoded request and its signature, as stored in a batch.
type RawRequest = (Blob, Signature);

pub fn outbound(context: &Context) -> Outbound {
    let mut reorderer = Reorderer {
        signer: context.signer.clone(),
        max_bytes: context.authenticator.genesis().parameters.max_batch_bytes,
        rng: Rng::new(context.seed),
        received: Recent::new(64),
        cache: ProposalCache::default(),
    };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => {
            reorderer.on_receive(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => send_to(to, [reorderer.on_send(*message)]),
        other => other.unchanged(),
    })
}

struct Reorderer {
    signer: Signer,
    max_bytes: usize,
    rng: Rng,
    received: Recent<Vec<u8>, RawRequest>,
    cache: ProposalCache,
}

impl Reorderer {
    fn on_receive(&mut self, message: &Message) {
        match message {
            Message::Request(request) => self.keep(codec::decode(&codec::encode(request)).ok()),
            Message::PrePrepare { body, .. } => self.keep(content(body).into_iter().flat_map(|(_, requests)| requests)),
            _ => {}
        }
    }

    fn keep(&mut self, requests: impl IntoIterator<Item = RawRequest>) {
        for request in requests {
            self.received.get_or(request.0.to_vec(), || request.clone());
        }
    }

    fn on_send(&mut self, leaving: Message) -> Message {
        let Message::PrePrepare { header, body } = leaving else { return leaving };
        if header.replica != self.signer.replica() {
            return Message::PrePrepare { header, body };
        }
        self.keep(content(&body).into_iter().flat_map(|(_, requests)| requests));
        if header.sequence.0 <= HONEST_SEQUENCES {
            return Message::PrePrepare { header, body };
        }
        let (rng, received, signer, max_bytes) = (&mut self.rng, &self.received, &self.signer, self.max_bytes);
        let change = || {
            let body = with_repeats(rng, received, &body).filter(|body| body.len() <= max_bytes)?;
            let header = signer.sign(PrePrepare { digest: batch_digest(&body), ..*header }).into_inner();
            Some(Message::PrePrepare { header, body })
        };
        let changed: Option<Message> = self.cache.get_or(&header, change);
        changed.unwrap_or(Message::PrePrepare { header, body })
    }
}

/// Decodes a body into its time and requests. `None` for the null request.
fn content(body: &Blob) -> Option<(u64, Vec<RawRequest>)> {
    codec::decode(body).ok()
}

/// The body with one to three known requests added at the front or the back, followed by a conflicting pair if one is known.
fn with_repeats(rng: &mut Rng, received: &Recent<Vec<u8>, RawRequest>, body: &Blob) -> Option<Blob> {
    let (time, mut requests) = content(body)?;
    let known: Vec<&RawRequest> = received.iter().map(|(_, request)| request).collect();
    for _ in 0..=rng.below(3) {
        let again = (*rng.choose(&known)?).clone();
        let index = if rng.below(2) == 0 { 0 } else { requests.len() };
        requests.insert(index, again);
    }
    if let Some(pair) = conflicting_pair(&known) {
        requests.extend(pair);
    }
    Some(codec::encode(&(time, requests)).into())
}

/// Finds two different requests of one client with the same timestamp. A random choice would rarely pick both.
fn conflicting_pair(known: &[&RawRequest]) -> Option<[RawRequest; 2]> {
    let mut seen = BTreeMap::new();
    known.iter().find_map(|&raw| {
        let request: Request = codec::decode(&raw.0).ok()?;
        let other = seen.insert((request.client, request.timestamp), raw)?;
        Some([other.clone(), raw.clone()])
    })
}
