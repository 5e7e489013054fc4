//! Reads a program's state at one revision, which ends beside concurrent writes and delays no call (R40).

use super::Client;
use crate::ClientError;
use pbft_message::call::{OUTCOMES_DIFFER, PinnedRead, REVISION_READ, refusal};
use pbft_message::{Blob, MAX_FETCH_BYTES, codec};
use pbft_protocol::session::Fetched;
use tokio::time::timeout;

/// Replicas decline a revision that has left their history, so a later one is worth a try.
const ATTEMPTS: usize = 3;

impl Client {
    /// The result of a program's read, or `None` if it must be ordered.
    pub(super) async fn read_pinned(&self, operation: &[u8]) -> Result<Option<Blob>, ClientError> {
        if !self.chain().head().amended().allows_rounds()
            || (PinnedRead { revision: 0, operation }).encode().len() > MAX_FETCH_BYTES
        {
            return Ok(None);
        }
        for _ in 0..ATTEMPTS {
            let Some(revision) = self.program_revision().await? else { break };
            let fetch = async {
                let _turn = self.fetcher.turns_ahead.acquire().await;
                self.fetch_outcome(PinnedRead { revision, operation }.encode()).await
            };
            match timeout(self.timeout, fetch).await.map_err(|_| ClientError::NoAgreement)? {
                Some(Fetched::Page { page, .. }) => return Ok(Some(page)),
                Some(Fetched::Differs) => return Ok(Some(refusal(OUTCOMES_DIFFER).into())),
                Some(Fetched::Declined) | None => {}
            }
        }
        Ok(None)
    }

    /// A revision that is not below that of any completed call. A cluster that has not migrated has none.
    async fn program_revision(&self) -> Result<Option<u64>, ClientError> {
        if let Some((_, revision)) = self.try_read_lasting(REVISION_READ, |_, _| true).await {
            return Ok(Some(revision));
        }
        Ok(codec::decode::<(u64, u32)>(&self.operation(REVISION_READ).await?.result).ok().map(|(revision, _)| revision))
    }
}
