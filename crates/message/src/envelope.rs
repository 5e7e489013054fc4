//! The frame in which a message between replicas names its epoch.

use crate::codec::{self, DecodeError};
use crate::{Blob, Epoch, Message};
use serde_bytes::Bytes;

/// Precedes the epoch in a frame. No [`Message`] has this tag.
const TAG: u32 = u32::MAX;
/// The tag of [`Message::PrePrepare`].
const PROPOSAL_TAG: u32 = 0;

/// A message and its sender's epoch. In epoch 0 the frame is the bare message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The message.
    pub message: Message,
}

impl Envelope {
    /// Encodes the frame for a message.
    pub fn encode(epoch: Epoch, message: &Message) -> Vec<u8> {
        if epoch == Epoch(0) { codec::encode(message) } else { codec::encode(&(TAG, epoch, message)) }
    }

    /// Decodes a frame.
    pub fn decode(frame: &[u8]) -> Result<Self, DecodeError> {
        let (epoch, message) = split(frame)?;
        Ok(Self { epoch, message: codec::decode(message)? })
    }

    /// Like [`decode`](Self::decode), but the body of a proposal shares the frame's buffer instead of being copied.
    pub fn decode_shared(frame: &Blob) -> Result<Self, DecodeError> {
        let (epoch, message) = split(frame)?;
        let Some(proposal) = message.strip_prefix(&PROPOSAL_TAG.to_le_bytes()) else { return Self::decode(frame) };
        let (header, body): (_, &Bytes) = codec::decode(proposal)?;
        Ok(Self { epoch, message: Message::PrePrepare { header, body: frame.part(body) } })
    }
}

/// The epoch of a frame, and the encoding of its message.
fn split(frame: &[u8]) -> Result<(Epoch, &[u8]), DecodeError> {
    let Some(rest) = frame.strip_prefix(&TAG.to_le_bytes()) else { return Ok((Epoch(0), frame)) };
    let (epoch, message) = rest.split_at(size_of::<Epoch>().min(rest.len()));
    match codec::decode(epoch)? {
        Epoch(0) => Err(DecodeError::NotCanonical),
        epoch => Ok((epoch, message)),
    }
}
