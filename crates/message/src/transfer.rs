//! The unsigned notices with which replicas avoid sending a large body twice (R24).

use crate::{ClientId, Request, SequenceNumber, Signed, Timestamp, View};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// A body of this size or more is *large*: it is announced, and travels as a transfer that can be cancelled.
pub const LARGE_BODY_BYTES: usize = 32 << 10;

/// Names a batch's body or a request without carrying it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Descriptor {
    /// The batch's digest, or the digest of the request's signature.
    pub digest: Digest,
    /// The size in bytes, as the sender claims.
    pub size: u32,
}

impl Descriptor {
    /// Describes a body with this digest and size.
    pub fn new(digest: Digest, size: usize) -> Self {
        Self { digest, size: u32::try_from(size).unwrap_or(u32::MAX) }
    }

    /// Describes a request. Its signature is valid for no other request, and is far shorter to hash.
    pub fn of_request(request: &Signed<Request>) -> Self {
        Self::new(Digest::of("pbft request transfer", &[request.signature().as_bytes()]), request.size())
    }

    /// The size in bytes.
    pub const fn bytes(self) -> usize {
        self.size as usize
    }

    /// Whether the body has at least [`LARGE_BODY_BYTES`].
    pub const fn is_large(self) -> bool {
        self.bytes() >= LARGE_BODY_BYTES
    }
}

/// A message that one replica can pull from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Item {
    /// A waiting request.
    Request(ClientId, Timestamp),
    /// The primary's proposal for a view and sequence number.
    Proposal(View, SequenceNumber),
}

/// A hint about a body. A false one can delay the body, but never changes what is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notice {
    /// The sender has this item, and sends it if the receiver pulls it.
    Offer(Item, Descriptor),
    /// Asks for an offered item.
    Pull(Item),
    /// The primary has begun to send a large proposal.
    Proposing(View, SequenceNumber, Descriptor),
    /// The sender has begun to send a large body that the receiver fetched.
    Sending(Descriptor),
    /// The sender no longer needs the body with this digest. The transport aborts its transfer.
    Cancel(Digest),
}
