//! The pages in which a cluster gets its first state. The genesis names the digest of the first, and each page that of the next, so any
//! client can send them, and none can alter them.

use pbft_crypto::Digest;
use pbft_message::{Blob, codec};
use serde::{Deserialize, Serialize};

const PREFIX: &[u8] = b"\xffpbft first state 1";

/// New values in the order of their keys. `None` removes the key.
pub type Changes = Vec<(Blob, Option<Blob>)>;

/// An operation that offers one page. Its result is an `Option<Digest>`: the page that the cluster then lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatePage {
    /// The encoded [`Changes`].
    pub entries: Blob,
    /// The digest of the next page, unless this is the last.
    pub next: Option<Digest>,
}

impl StatePage {
    /// The hash of a page's entries.
    pub fn hash(entries: &[u8]) -> Digest {
        Digest::of("pbft entries of a first state", &[entries])
    }

    /// The digest of the page whose entries have this [hash](Self::hash).
    pub fn link(hash: Digest, next: Option<Digest>) -> Digest {
        Digest::of("pbft first state", &[&codec::encode(&(hash, next))])
    }

    /// The digest, which covers all later pages.
    pub fn digest(&self) -> Digest {
        Self::link(Self::hash(&self.entries), self.next)
    }

    /// The operation.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &codec::encode(self)].concat()
    }

    /// Decodes an operation, or returns `None` for any other.
    pub fn decode(operation: &[u8]) -> Option<Self> {
        codec::decode(operation.strip_prefix(PREFIX)?).ok()
    }
}
