//! Keeps the benchmark from overwriting the data of a store that it has not started.

use super::operations::{Entry, is_own_value, key, number_of};
use super::submitter::Submitter;
use super::workload::Workload;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;

/// The first number whose key has more digits, and so no longer sorts by number.
const SORTED_KEYS: u64 = 100_000_000;
/// Sorts after all of the benchmark's keys, because the colon follows the digits.
const END_OF_ALL: &[u8] = b"key-:";

/// Fails if a key that the workload may write holds a value that no benchmark wrote.
pub async fn check_existing_keys(client: &Submitter, workload: &Workload) -> Result<(), Failure> {
    let only_reads = workload.reads_percent == 100 && !workload.fills;
    if workload.overwrites || only_reads {
        return Ok(());
    }
    let unreadable = |error| Failure::io(format!("cannot check that the benchmark's keys are unused: {error}; see --overwrite"));
    let is_foreign = |entry: &&Entry| {
        number_of(&entry.key).is_some_and(|number| number < workload.keys) && !is_own_value(&entry.value, workload.payload)
    };
    let end = if workload.keys < SORTED_KEYS { key(workload.keys) } else { END_OF_ALL.to_vec() };
    let mut start = key(0);
    loop {
        let page = client.page(&start, &end).await.map_err(unreadable)?;
        if let Some(entry) = page.iter().find(is_foreign) {
            let message = format!(
                "the benchmark would overwrite {}, which holds other data. Nothing was written: measure another cluster, or give \
                 --overwrite",
                entry.key.escape_ascii()
            );
            return Err(Failure::new(ExitCode::Refused, "KeyExists", message));
        }
        let Some(last) = page.last().filter(|last| last.key >= start) else { return Ok(()) };
        start = [&last.key[..], &[0]].concat();
    }
}
