//! The frame in which a message between replicas names its epoch.

use crate::codec::{self, DecodeError};
use crate::{Epoch, Message};

/// Precedes the epoch in a frame. No [`Message`] has this tag.
const TAG: u32 = u32::MAX;

/// A message and its sender's epoch. In epoch 0 the frame is the bare message, as in earlier wire versions.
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
        if !frame.starts_with(&TAG.to_le_bytes()) {
            return Ok(Self { epoch: Epoch(0), message: codec::decode(frame)? });
        }
        match codec::decode::<(u32, Epoch, Message)>(frame)? {
            (_, Epoch(0), _) => Err(DecodeError::NotCanonical),
            (_, epoch, message) => Ok(Self { epoch, message }),
        }
    }
}
