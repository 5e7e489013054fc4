//! Zero-copy decoding of batch bodies.

use crate::codec::{self, DecodeError};
use crate::{Blob, Body, Request, Signed};
use pbft_crypto::Signature;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

/// A decoded batch. Requests and operations share the batch's buffer, because a batch stays in memory long after execution.
#[derive(Debug)]
pub(super) struct Content {
    pub(super) time: u64,
    pub(super) requests: Vec<Signed<Request>>,
}

/// The encoding of a batch.
#[derive(Serialize, Deserialize)]
struct Layout<'a> {
    time: u64,
    #[serde(borrow)]
    requests: Vec<(&'a Bytes, Signature)>,
}

impl Content {
    /// Encodes a batch, and returns content that shares the new buffer.
    pub(super) fn encode(time: u64, requests: Vec<Signed<Request>>) -> (Self, Blob) {
        let bytes = Blob::from(codec::encode(&(time, &requests)));
        // Decoding freshly encoded bytes does not fail; the fallback only avoids a panic.
        let Ok(content) = Self::decode(&bytes) else { return (Self { time, requests }, bytes) };
        content.requests.iter().zip(&requests).for_each(|(decoded, same)| decoded.copy_digest_from(same));
        (content, bytes)
    }

    pub(super) fn decode(bytes: &Blob) -> Result<Self, DecodeError> {
        let layout: Layout = codec::decode(bytes)?;
        let requests = layout.requests.into_iter().map(|(request, signature)| decode_request(bytes, request, signature));
        Ok(Self { time: layout.time, requests: requests.collect::<Result<_, _>>()? })
    }
}

fn decode_request(batch: &Blob, bytes: &[u8], signature: Signature) -> Result<Signed<Request>, DecodeError> {
    let bytes = batch.part(bytes);
    Ok(Signed::received(Request::decode_shared(&bytes)?, bytes, signature))
}
