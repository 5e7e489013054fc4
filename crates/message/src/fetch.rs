//! Fetches, with which a client reads large amounts of data that no later write can change (R34).

use crate::Blob;
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// The size limit of a fetch's question, in bytes.
pub const MAX_FETCH_BYTES: usize = 16 << 10;

/// A question to which every correct replica gives the same page, unless it declines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fetch {
    /// A query id, echoed in the answer.
    pub query: u64,
    /// The question, in the service's encoding.
    pub question: Blob,
    /// Whether the client wants only the page's digest.
    pub digest_only: bool,
}

/// One replica's answer to a [`Fetch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FetchAnswer {
    /// The page, in the service's encoding.
    Page(Blob),
    /// The page's digest.
    Digest(Digest),
    /// The replica cannot or may not give the page.
    Declined,
}

impl FetchAnswer {
    /// The digest of a page.
    pub fn digest_of(page: &[u8]) -> Digest {
        Digest::of("pbft fetched page", &[page])
    }
}
