//! The writes that a service reports for a batch, so that operators can compare replicas.

use pbft_crypto::Digest;
use pbft_message::{Blob, codec};

/// Once this many bytes of a batch's writes are kept, further ones are only hashed.
const MAX_KEPT_BYTES: usize = 8 << 20;

/// The writes of one batch. They are not replicated state, and decide nothing.
#[derive(Clone, Debug)]
pub struct WriteLog {
    pub(crate) digest: Digest,
    pub(crate) kept: Vec<Blob>,
    pub(crate) omitted: u64,
    kept_bytes: usize,
}

impl Default for WriteLog {
    fn default() -> Self {
        Self { digest: Digest::ZERO, kept: Vec::new(), omitted: 0, kept_bytes: 0 }
    }
}

impl WriteLog {
    /// Adds the writes of a group of requests: each key with its new value, or `None` for a deletion.
    pub fn record<'a>(&mut self, writes: impl IntoIterator<Item = (&'a String, &'a Option<String>)>) {
        let writes: Vec<_> = writes.into_iter().collect();
        let encoded = codec::encode(&writes);
        self.digest = Digest::of("pbft/write-log", &[self.digest.as_bytes(), &encoded]);
        if self.kept_bytes < MAX_KEPT_BYTES {
            self.kept_bytes = self.kept_bytes.saturating_add(encoded.len());
            self.kept.push(encoded.into());
        } else {
            self.omitted = self.omitted.saturating_add(writes.len() as u64);
        }
    }
}
