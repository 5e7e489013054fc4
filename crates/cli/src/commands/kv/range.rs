//! `pbft range`: reads a range of keys, page by page.

use super::errors::{unexpected, usage};
use super::input::bytes;
use super::receipt_file::ReceiptFile;
use super::request::{Position, RequestOptions};
use super::text::{EntryJson, cells};
use pbft_kv::Store;
use pbft_node::ExitCode;
use pbft_services::kv::{self, Entry, KeyRange, KvResult, Operation, RangeEnd, RangeResult, StepResult};
use pbft_toolkit::client_home::Cluster;
use pbft_toolkit::failure::Failure;
use pbft_toolkit::output::{print_stderr, print_table, print_text};
use serde::Serialize;

/// Read a range of keys.
///
/// Keys compare as bytes and are returned in that order. The cluster limits the size of a reply, so a large range is read in
/// several pages. If the store changes between them, a warning says that the result is not from one state. The table truncates
/// long keys and values; `-o json` does not.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft range --home net/client-0 --from-key\
        \n  pbft range user/ --prefix --limit 10\
        \n  pbft range -o json a --to n")]
pub struct Range {
    /// The first key or the prefix; defaults to the lowest key. Without --prefix, --to or --from-key, only this key is read.
    start: Option<String>,
    /// Read all keys that begin with START.
    #[arg(long, conflicts_with_all = ["to", "all"])]
    prefix: bool,
    /// Read from START up to, but not including, this key.
    #[arg(long, value_name = "END", conflicts_with = "all")]
    to: Option<String>,
    /// Read from START to the last key.
    #[arg(long = "from-key", alias = "all")]
    all: bool,
    /// Maximum number of entries; 0 reads all.
    #[arg(long, value_name = "N", default_value_t = 0)]
    limit: u64,
    /// Decode START and END from base64.
    #[arg(long)]
    key_base64: bool,
    #[command(flatten)]
    options: RequestOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    kvs: Vec<EntryJson>,
    more: bool,
    /// The store's revision at the last page.
    revision: u64,
    /// The revision at the first page, if it differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_revision: Option<u64>,
    #[serde(flatten)]
    position: Position,
    #[serde(skip)]
    entries: Vec<Entry>,
}

impl Range {
    pub fn run(self) -> ExitCode {
        let found = self.read().map(|output| (output, ExitCode::Yes));
        self.options.client.format.end(found, show)
    }

    fn read(&self) -> Result<Output, Failure> {
        if self.start.is_none() && self.to.is_none() && !self.prefix && !self.all {
            return Err(usage("no keys selected: give START, --prefix, --to, or --from-key for every key"));
        }
        let start = bytes("START", self.start.as_deref().unwrap_or_default(), self.key_base64)?;
        let end = self.end()?;
        let output = self.options.run(async |cluster, receipts| self.read_pages(cluster, receipts, start, end).await)?;
        if let Some(first) = output.first_revision {
            print_stderr(&format!(
                "pbft: warning: the revision changed from {first} to {} between pages, so the result may mix states; stop the \
                 writers and repeat the command",
                output.revision
            ));
        }
        Ok(output)
    }

    async fn read_pages(
        &self,
        cluster: &Cluster,
        receipts: Option<&ReceiptFile>,
        start: Vec<u8>,
        end: RangeEnd,
    ) -> Result<Output, Failure> {
        let mut timestamp = self.options.timestamp;
        let may_fetch = receipts.is_none() && timestamp.is_none();
        let mut page = async |operation: Operation| RequestOptions::request(cluster, receipts, &operation, timestamp.take()).await;
        let limits = &cluster.genesis.service;
        let page_entries = limits.max_range_entries as u64;
        if may_fetch && (self.limit == 0 || self.limit > page_entries) {
            let first = read_pages(start.clone(), end.clone(), page_entries, limits.max_key_bytes, &mut page).await?;
            let keys = KeyRange { start: start.clone().into(), end: end.clone() };
            if let Some(all) = with_fetched_rest(cluster, first, keys, self.limit).await {
                return Ok(all);
            }
        }
        read_pages(start, end, self.limit, limits.max_key_bytes, page).await
    }

    fn end(&self) -> Result<RangeEnd, Failure> {
        if let Some(end) = &self.to {
            return Ok(RangeEnd::before(bytes("END", end, self.key_base64)?));
        }
        Ok(match (self.prefix, self.all) {
            (true, _) => RangeEnd::Prefix,
            (_, true) => RangeEnd::Last,
            _ => RangeEnd::Start,
        })
    }
}

/// Completes a read at its revision, in fewer round trips than ordered pages take (R34). Returns `None` if the store lacks that revision.
async fn with_fetched_rest(cluster: &Cluster, mut output: Output, keys: KeyRange, limit: u64) -> Option<Output> {
    if !output.more {
        return Some(output);
    }
    let whole = kv::Range { limit, ..kv::Range::new(keys) };
    let last_page = RangeResult { revision: output.revision, entries: output.entries.clone(), ..RangeResult::default() };
    let rest = Store::new(cluster.client.clone()).range(whole.after(&last_page)).await.ok()?;
    output.more = rest.more;
    output.kvs.extend(rest.entries.iter().map(EntryJson::from));
    output.entries.extend(rest.entries);
    Some(output)
}

/// Requests pages until the range ends or `limit` entries are read. A limit of 0 is no limit.
async fn read_pages(
    mut start: Vec<u8>,
    mut end: RangeEnd,
    limit: u64,
    max_key_bytes: usize,
    mut request: impl AsyncFnMut(Operation) -> Result<(KvResult, Position), Failure>,
) -> Result<Output, Failure> {
    let (mut entries, mut first_revision) = (Vec::new(), None);
    loop {
        let remaining = limit.saturating_sub(entries.len() as u64);
        let (result, position) = request(Operation::range(&start, end.clone(), remaining)).await?;
        let KvResult::Step(StepResult::Range { revision, entries: page, more }) = result else { return Err(unexpected()) };
        let first = *first_revision.get_or_insert(revision);
        let is_full = limit > 0 && page.len() as u64 >= remaining;
        let next = page.last().filter(|_| more && !is_full).and_then(|last| next_key(&last.key, max_key_bytes));
        entries.extend(page);
        let Some(next) = next else {
            let (kvs, first_revision) = (entries.iter().map(EntryJson::from).collect(), (first != revision).then_some(first));
            return Ok(Output { ok: true, kvs, more, revision, first_revision, position, entries });
        };
        if end == RangeEnd::Prefix {
            end = prefix_end(&start).map_or(RangeEnd::Last, RangeEnd::before);
        }
        start = next;
    }
}

/// The lowest valid key above `key`.
fn next_key(key: &[u8], max_key_bytes: usize) -> Option<Vec<u8>> {
    if key.len() < max_key_bytes { Some([key, &[0]].concat()) } else { prefix_end(key) }
}

/// The lowest key above all keys that begin with `prefix`.
fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    loop {
        if let Some(byte) = end.pop()?.checked_add(1) {
            end.push(byte);
            return Some(end);
        }
    }
}

fn show(output: &Output) {
    print_table(&["key", "value", "create_revision", "mod_revision", "version"], output.entries.iter().map(cells));
    if output.more {
        print_text("There are more keys: raise or omit --limit.");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::{ClientId, SequenceNumber, ServiceParameters};
    use pbft_protocol::service::{Context, Service};
    use pbft_services::kv::KeyValueStore;

    const KEYS: [&[u8]; 8] = [b"a", b"a\0", b"a\x01", b"a\xff", b"b", b"\xff", b"\xff\0", b"\xff\xff"];

    /// Reads from a store with two entries per page and keys of at most two bytes. `meanwhile` runs before every page.
    async fn read(start: &[u8], end: RangeEnd, limit: u64, meanwhile: Operation) -> Output {
        let mut store = KeyValueStore::new(&ServiceParameters { max_range_entries: 2, max_key_bytes: 2, ..Default::default() });
        let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
        let context = Context { client, time: 0, sequence: SequenceNumber(1), max_result_bytes: 1 << 20 };
        let mut execute = |operation: &Operation| KvResult::decode(&store.execute(&context, &operation.encode())).unwrap();
        KEYS.iter().for_each(|key| drop(execute(&Operation::put(key, "value"))));
        let request = async |operation: Operation| {
            execute(&meanwhile);
            Ok((execute(&operation), Position { sequence: 1, timestamp: 1 }))
        };
        read_pages(start.to_vec(), end, limit, 2, request).await.unwrap()
    }

    #[tokio::test]
    async fn every_kind_of_range_is_read_to_its_end_or_its_limit() {
        for (start, end, limit, expected, more) in [
            (&b""[..], RangeEnd::Last, 0, 0..8, false),
            (b"", RangeEnd::Last, 5, 0..5, true),
            (b"", RangeEnd::Last, 4, 0..4, true),
            (b"", RangeEnd::Last, 8, 0..8, false),
            (b"", RangeEnd::Prefix, 0, 0..8, false),
            (b"a", RangeEnd::Prefix, 0, 0..4, false),
            (b"\xff", RangeEnd::Prefix, 0, 5..8, false),
            (b"a\0", RangeEnd::before(b"\xff"), 0, 1..5, false),
        ] {
            let output = read(start, end, limit, Operation::get("a")).await;
            let keys: Vec<&[u8]> = output.entries.iter().map(|entry| &*entry.key).collect();
            assert_eq!((keys.as_slice(), output.more, output.first_revision), (&KEYS[expected], more, None));
        }
    }

    #[tokio::test]
    async fn a_write_between_pages_is_reported() {
        let output = read(b"", RangeEnd::Last, 0, Operation::put("a", "new")).await;
        assert_eq!((output.entries.len(), output.first_revision, output.revision), (8, Some(10), 13));
    }
}
