//! [`ScanWaves`], which divides a scan among the waves of a bulk command that sends one command for each entry.

use crate::{Error, Scan, Waves};
use pbft_client::Client;
use pbft_services::kv::Entry;
use std::collections::VecDeque;

/// The most entries of a wave within a site. Over long links, a wave holds several such groups.
const ENTRIES_PER_GROUP: usize = 64;
/// About the bytes that a command and its result add to an entry.
const ENTRY_OVERHEAD: usize = 256;

/// A wave may span several pages, so that their size does not limit the commands in flight.
pub(crate) struct ScanWaves {
    scan: Scan,
    waves: Waves,
    groups: VecDeque<Vec<Entry>>,
}

impl ScanWaves {
    pub fn new(client: &Client, scan: Scan) -> Self {
        Self { scan, waves: Waves::new(client), groups: VecDeque::new() }
    }

    /// The next entries that pass `is_wanted`, or `None` after the last. Call it once the last wave has been answered.
    pub async fn next(&mut self, is_wanted: impl Fn(&Entry) -> bool) -> Result<Option<Vec<Entry>>, Error> {
        let limit = self.waves.limit();
        let mut waiting: usize = self.groups.iter().map(|group| weight(group)).sum();
        while waiting <= limit
            && let Some(mut entries) = self.scan.next().await?
        {
            entries.retain(&is_wanted);
            waiting = waiting.saturating_add(weight(&entries));
            self.groups.extend(entries.chunks(ENTRIES_PER_GROUP).map(<[Entry]>::to_vec));
        }
        let wave = self.waves.take(&mut self.groups, |group| weight(group));
        Ok(wave.map(|groups| groups.concat()))
    }
}

fn weight(entries: &[Entry]) -> usize {
    let size = |entry: &Entry| entry.key.len().saturating_add(entry.value.len()).saturating_add(ENTRY_OVERHEAD);
    entries.iter().map(size).sum()
}
