//! Writes every key once before a measurement, and times that.

use super::figures::rounded;
use super::operations::{Format, Operations};
use super::submitter::Submitter;
use super::workload::Workload;
use pbft_os::command::failure::Failure;
use pbft_os::command::progress::Progress;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The fewest puts that each client has in flight.
const MIN_IN_FLIGHT: usize = 64;
/// A put that fails is tried this many times, because one timeout should not end a fill of many minutes.
const MAX_ATTEMPTS: u32 = 3;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The result of a fill.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Fill {
    duration_s: f64,
    keys_per_s: f64,
    /// Megabytes of values.
    mb_per_s: f64,
}

impl Fill {
    /// Writes the keys in ascending order with all clients, if the workload asks for it.
    pub async fn measure(
        clients: &[Submitter],
        format: Format,
        workload: &Workload,
        progress: &Progress,
    ) -> Result<Option<Self>, Failure> {
        if !workload.fills {
            return Ok(None);
        }
        let source = Arc::new(Operations::new(format, workload.payload, workload.keys, 0).with_calls(workload.calls.clone()));
        let (began, next, keys) = (Instant::now(), Arc::new(AtomicU64::new(0)), workload.keys);
        let writers =
            clients.iter().flat_map(|client| std::iter::repeat_n(client.grouping_freely(), workload.in_flight.max(MIN_IN_FLIGHT)));
        let mut tasks: JoinSet<_> = writers.map(|client| write(client, source.clone(), next.clone(), keys)).collect();
        loop {
            let done = next.load(Ordering::Relaxed).min(keys);
            progress.set_message(format!("filling: {done} of {keys} keys"));
            match tokio::time::timeout(PROGRESS_INTERVAL, tasks.join_next()).await {
                Ok(None) => break,
                Ok(Some(Ok(Ok(())))) | Err(_) => {}
                Ok(Some(Ok(Err(error)))) => {
                    let refusal = workload.calls.as_ref().and_then(|calls| calls.first_refusal());
                    let cause = refusal.map_or("check the quota".to_owned(), |reason| format!("the reason is {reason:?}"));
                    return Err(Failure::io(format!("cannot write the keys: {error} after about {done} of {keys}; {cause}")));
                }
                Ok(Some(Err(error))) => return Err(Failure::io(error)),
            }
        }
        let seconds = began.elapsed().as_secs_f64();
        let keys_per_s = keys as f64 / seconds;
        let mb_per_s = rounded(keys_per_s * workload.payload as f64 / 1e6);
        Ok(Some(Self { duration_s: rounded(seconds), keys_per_s: rounded(keys_per_s), mb_per_s }))
    }

    /// A row for the table of results.
    pub fn row(self) -> [String; 2] {
        ["filling".to_owned(), format!("{:.1} s, {:.0} keys/s, {:.1} MB/s", self.duration_s, self.keys_per_s, self.mb_per_s)]
    }
}

/// Writes the `next` key until there is none left.
async fn write(client: Submitter, source: Arc<Operations>, next: Arc<AtomicU64>, keys: u64) -> Result<(), &'static str> {
    while let number = next.fetch_add(1, Ordering::Relaxed)
        && number < keys
    {
        let put = || client.submit(source.put(number, number), &source);
        let mut outcome = put().await;
        for _ in 1..MAX_ATTEMPTS {
            if outcome.is_err() {
                outcome = put().await;
            }
        }
        outcome?;
    }
    Ok(())
}
