//! Parallel verification of journal records at startup.

use pbft_message::Authenticator;
use pbft_protocol::agreement::{Record, RecoverError, VerifiedRecord};
use rayon::iter::{IntoParallelIterator, ParallelIterator};
use std::time::{Duration, Instant};

/// Number of records verified in parallel at a time.
const CHUNK_RECORDS: usize = 256;
/// Minimum interval between progress lines in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Verifies the signatures in the records on the current rayon pool, and logs progress.
pub fn verify(authenticator: &Authenticator, records: Vec<Record>) -> Result<Vec<VerifiedRecord>, RecoverError> {
    let total = records.len();
    let mut verified = Vec::with_capacity(total);
    let mut logged = Instant::now();
    let mut rest = records.into_iter().enumerate();
    while verified.len() < total {
        let chunk: Vec<(usize, Record)> = rest.by_ref().take(CHUNK_RECORDS).collect();
        let chunk = chunk.into_par_iter().map(|(index, record)| record.verify(index, authenticator));
        verified.extend(chunk.collect::<Result<Vec<_>, _>>()?);
        if logged.elapsed() >= LOG_INTERVAL {
            logged = Instant::now();
            tracing::info!(event = "recovering", verified = verified.len(), records = total, "verifying the journal");
        }
    }
    Ok(verified)
}
