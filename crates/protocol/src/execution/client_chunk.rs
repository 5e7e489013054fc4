//! The canonical encoding of one bucket of the client table as a chunk.
//!
//! A chunk is a list of frames, each a length (u64, little-endian) followed by an encoded value. Each client has one frame with
//! its id, status and number of requests, then one frame per request. Separate frames are needed because a bucket may exceed
//! the codec's limit for a single value.

use super::client_entry::{Bucket, CLIENT_CHUNKS, Entry, Remembered, Requests, bucket_of};
use pbft_message::codec::{self, DecodeError};
use pbft_message::{ClientId, ClientStatus, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// The reason why chunks do not decode as a client table. A quorum signed them, so this replica must be running different code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientTableError {
    /// The wrong number of chunks.
    #[error("the client table has {CLIENT_CHUNKS} chunks, not {found}")]
    ChunkCount {
        /// The number of chunks found.
        found: usize,
    },
    /// A chunk ends within a frame.
    #[error("chunk {chunk} of the client table ends too early")]
    Truncated {
        /// The index of the invalid chunk.
        chunk: u32,
    },
    /// A frame does not decode.
    #[error("chunk {chunk} of the client table: {error}")]
    Malformed {
        /// The index of the invalid chunk.
        chunk: u32,
        /// The decoding error.
        error: DecodeError,
    },
    /// Clients or timestamps are repeated or do not ascend.
    #[error("chunk {chunk} of the client table: clients or timestamps are repeated or not in order")]
    NotInOrder {
        /// The index of the invalid chunk.
        chunk: u32,
    },
    /// The client belongs to another chunk.
    #[error("chunk {chunk} of the client table holds client {client}, which belongs in another chunk")]
    WrongChunk {
        /// The index of the invalid chunk.
        chunk: u32,
        /// The client.
        client: ClientId,
    },
    /// A client has more requests than `requests_in_flight`.
    #[error("chunk {chunk} of the client table remembers more requests of client {client} than requests_in_flight allows")]
    TooManyRequests {
        /// The index of the invalid chunk.
        chunk: u32,
        /// The client.
        client: ClientId,
    },
}

pub(super) fn encode_bucket(bucket: &Bucket) -> Vec<u8> {
    let mut chunk = Vec::new();
    for (client, Entry { status, requests }) in bucket {
        push_frame(&mut chunk, &(client, status, requests.len() as u64));
        for request in requests.iter() {
            push_frame(&mut chunk, &request);
        }
    }
    chunk
}

pub(super) fn decode_bucket(chunk: u32, mut bytes: &[u8], limit: usize) -> Result<Bucket, ClientTableError> {
    let mut bucket = Bucket::new();
    while !bytes.is_empty() {
        let (client, status, count): (ClientId, ClientStatus, u64) = take_frame(chunk, &mut bytes)?;
        if bucket_of(client) != chunk {
            return Err(ClientTableError::WrongChunk { chunk, client });
        }
        if bucket.last_key_value().is_some_and(|(last, _)| *last >= client) {
            return Err(ClientTableError::NotInOrder { chunk });
        }
        if usize::try_from(count).map_or(true, |count| count > limit) {
            return Err(ClientTableError::TooManyRequests { chunk, client });
        }
        let mut requests = Requests::new();
        for _ in 0..count {
            let (timestamp, remembered): (Timestamp, Remembered) = take_frame(chunk, &mut bytes)?;
            if requests.last_key_value().is_some_and(|(last, _)| *last >= timestamp) {
                return Err(ClientTableError::NotInOrder { chunk });
            }
            requests.insert(timestamp, remembered);
        }
        bucket.insert(client, Entry { status, requests: Arc::new(requests) });
    }
    Ok(bucket)
}

fn push_frame<T: Serialize>(chunk: &mut Vec<u8>, value: &T) {
    let frame = codec::encode(value);
    chunk.extend_from_slice(&(frame.len() as u64).to_le_bytes());
    chunk.extend_from_slice(&frame);
}

fn take_frame<T: Serialize + DeserializeOwned>(chunk: u32, bytes: &mut &[u8]) -> Result<T, ClientTableError> {
    let truncated = ClientTableError::Truncated { chunk };
    let (length, rest) = bytes.split_first_chunk().ok_or(truncated.clone())?;
    let length = usize::try_from(u64::from_le_bytes(*length)).unwrap_or(usize::MAX);
    let (frame, rest) = rest.split_at_checked(length).ok_or(truncated)?;
    *bytes = rest;
    codec::decode(frame).map_err(|error| ClientTableError::Malformed { chunk, error })
}
