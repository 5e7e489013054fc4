//! `pbft range`: reads a range of keys, page by page.

use super::connection::failure;
use super::errors::{unexpected, usage};
use super::input::bytes;
use super::long_table::LongTable;
use super::printer::Printer;
use super::receipt_file::ReceiptFile;
use super::request::{Executed, Position, RequestOptions};
use super::text::{EntryJson, cells};
use pbft_client::command::client_home::Cluster;
use pbft_kv::store_access::has_commands;
use pbft_kv::{Error, Store};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::{self, ActionResult, Encoding, Entry, KeyRange, RangeEnd, RangeResult};
use serde_json::{Value, json};

/// Read a range of keys.
///
/// Keys compare as bytes and are returned in that order. The cluster limits the size of a reply, so a large range is read in
/// several pages, all at one revision. The table truncates long keys and values; `-o json` does not.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft range --home net/client-0 --from-key\
        \n  pbft range user/ --prefix --limit 10\
        \n  pbft range -o json a --to n")]
pub struct Range {
    /// The first key or the prefix; defaults to the lowest key. Without --prefix, --to or --from-key, only this key is read.
    start: Option<String>,
    /// Read all keys that begin with START.
    #[arg(long, conflicts_with_all = ["to", "from_key"])]
    prefix: bool,
    /// Read from START up to, but not including, this key.
    #[arg(long, value_name = "END", conflicts_with = "from_key")]
    to: Option<String>,
    /// Read from START to the last key.
    #[arg(long)]
    from_key: bool,
    /// Maximum number of entries; 0 reads all.
    #[arg(long, value_name = "N", default_value_t = 0)]
    limit: u64,
    /// Decode START and END from base64.
    #[arg(long)]
    key_base64: bool,
    #[command(flatten)]
    options: RequestOptions,
}

const HEADER: &[&str] = &["key", "value", "create_revision", "mod_revision", "version"];

/// The start of a range, which ordered requests have read.
struct Output {
    entries: Vec<Entry>,
    more: bool,
    revision: u64,
    position: Position,
}

impl Range {
    pub fn run(self) -> ExitCode {
        let mut printer = Printer::new(self.options.client.format, "kvs");
        let listed = self.read(&mut printer);
        printer.end(listed)
    }

    fn read(&self, printer: &mut Printer) -> Result<Value, Failure> {
        if self.start.is_none() && self.to.is_none() && !self.prefix && !self.from_key {
            return Err(usage("no keys selected: give START, --prefix, --to, or --from-key for every key"));
        }
        let start = bytes("START", self.start.as_deref().unwrap_or_default(), self.key_base64)?;
        let keys = KeyRange { start: start.into(), end: self.end()? };
        self.options.run(async |cluster, receipts| self.read_pages(cluster, receipts, keys, printer).await)
    }

    /// Returns the fields that end the JSON document.
    async fn read_pages(
        &self,
        cluster: &Cluster,
        receipts: Option<&ReceiptFile>,
        keys: KeyRange,
        printer: &mut Printer,
    ) -> Result<Value, Failure> {
        let mut timestamp = self.options.timestamp;
        let mut request = async |range: kv::Range| {
            let options = RequestOptions { timestamp: timestamp.take(), ..self.options.clone() };
            options.request(cluster, receipts, &range.into(), Encoding::Operation).await
        };
        let whole = kv::Range { limit: self.limit, ..kv::Range::new(keys.clone()) };
        let mut output = Output::of_page(request(kv::Range::listing(keys.clone(), self.limit)).await?)?;
        if !has_commands(&cluster.client) {
            output.complete_without_history(keys, self.limit, cluster.genesis.service.max_key_bytes, request).await?;
        }
        let store = Store::new(cluster.client.clone());
        let store = receipts.map_or_else(|| store.clone(), |file| file.record(&store));
        print_pages(&store, whole, output, printer).await.map_err(|error| failure(&store, error))
    }

    fn end(&self) -> Result<RangeEnd, Failure> {
        if let Some(end) = &self.to {
            return Ok(RangeEnd::before(bytes("END", end, self.key_base64)?));
        }
        Ok(match (self.prefix, self.from_key) {
            (true, _) => RangeEnd::Prefix,
            (_, true) => RangeEnd::Last,
            _ => RangeEnd::Start,
        })
    }
}

impl Output {
    fn of_page(Executed { revision, mut results, position }: Executed) -> Result<Self, Failure> {
        let Some(ActionResult::Range(RangeResult { entries, more, .. })) = results.pop() else { return Err(unexpected()) };
        Ok(Self { entries, more, revision, position })
    }

    /// Whether the range has ended or `limit` entries are read. A limit of 0 is no limit.
    fn is_complete(&self, limit: u64) -> bool {
        !self.more || (limit > 0 && self.entries.len() as u64 >= limit)
    }

    /// Store version 1 has no earlier revisions, so the read fails if the store changes between its pages.
    async fn complete_without_history(
        &mut self,
        KeyRange { start, mut end }: KeyRange,
        limit: u64,
        max_key_bytes: usize,
        mut request: impl AsyncFnMut(kv::Range) -> Result<Executed, Failure>,
    ) -> Result<(), Failure> {
        if end == RangeEnd::Prefix {
            end = prefix_end(&start).map_or(RangeEnd::Last, RangeEnd::before);
        }
        while !self.is_complete(limit)
            && let Some(next) = self.entries.last().and_then(|last| next_key(&last.key, max_key_bytes))
        {
            let remaining = limit.saturating_sub(self.entries.len() as u64);
            let rest = KeyRange { start: next.into(), end: end.clone() };
            let page = Self::of_page(request(kv::Range::listing(rest, remaining)).await?)?;
            if page.revision != self.revision {
                let message = "the store changed between two pages, and store version 1 keeps no earlier revision: stop the writers \
                               and repeat the command, or have the operators run pbft change version";
                return Err(Failure::new(ExitCode::Refused, "Compacted", message));
            }
            if page.entries.is_empty() && page.more {
                return Err(unexpected());
            }
            self.entries.extend(page.entries);
            self.more = page.more;
        }
        Ok(())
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

/// Prints the start of a range, and the rest at the same revision (R34). Returns the fields that end the JSON document.
async fn print_pages(store: &Store, whole: kv::Range, start: Output, printer: &mut Printer) -> Result<Value, Error> {
    let is_complete = start.is_complete(whole.limit) || !has_commands(store.client());
    let Output { entries, more, revision, position } = start;
    let mut page = RangeResult { revision, entries, more, ..RangeResult::default() };
    let mut rest = (!is_complete).then(|| store.pages(whole.after(&page)));
    let mut table = LongTable::new(HEADER);
    loop {
        for entry in &page.entries {
            if printer.is_json() {
                printer.item(&EntryJson::from(entry));
            } else {
                printer.lines(table.push(cells(entry)));
            }
        }
        let is_open = printer.send().await;
        let Some(pages) = rest.as_mut().filter(|_| is_open) else { break };
        let Some(next) = pages.next().await? else { break };
        page = next;
    }
    if !printer.is_json() {
        printer.lines(table.finish());
        if page.more {
            printer.line("There are more keys: raise or omit --limit.");
        }
    }
    let Position { sequence, timestamp } = position;
    Ok(json!({ "ok": true, "more": page.more, "revision": revision, "sequence": sequence, "timestamp": timestamp }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::{ClientId, SequenceNumber, ServiceParameters};
    use pbft_protocol::service::{Context, Service};
    use pbft_services::kv::{Command, KeyValueStore, Put, ResponseBody};

    const KEYS: [&[u8]; 8] = [b"a", b"a\0", b"a\x01", b"a\xff", b"b", b"\xff", b"\xff\0", b"\xff\xff"];

    /// Reads from a store with two entries per page and keys of at most two bytes. `meanwhile` runs before every page.
    async fn read(start: &[u8], end: RangeEnd, limit: u64, meanwhile: Command) -> Result<Output, Failure> {
        let mut store = KeyValueStore::new(&ServiceParameters { max_range_entries: 2, max_key_bytes: 2, ..Default::default() });
        let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
        let context = Context { client, time: 0, sequence: SequenceNumber(1), max_result_bytes: 1 << 20 };
        let mut execute = |command: &Command| {
            let response = Encoding::Operation.decode(&store.execute(&context, &Encoding::Operation.encode(command))).unwrap();
            let ResponseBody::Actions(results) = response.body else { panic!("{response:?}") };
            Executed { revision: response.revision, results, position: Position { sequence: 1, timestamp: 1 } }
        };
        KEYS.iter().for_each(|key| drop(execute(&Put::new(key, "value").into())));
        let mut request = async |range: kv::Range| {
            execute(&meanwhile);
            Ok(execute(&range.into()))
        };
        let keys = KeyRange { start: start.into(), end };
        let first_page: Result<_, Failure> = request(kv::Range { limit, ..kv::Range::new(keys.clone()) }).await;
        let mut output = Output::of_page(first_page?)?;
        output.complete_without_history(keys, limit, 2, request).await?;
        Ok(output)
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
            let output = read(start, end, limit, kv::Range::new(KeyRange::key("a")).into()).await.unwrap();
            let keys: Vec<&[u8]> = output.entries.iter().map(|entry| &*entry.key).collect();
            assert_eq!((keys.as_slice(), output.more), (&KEYS[expected], more));
        }
    }

    #[tokio::test]
    async fn a_write_between_pages_fails_a_read_without_history() {
        let output = read(b"", RangeEnd::Last, 0, Put::new("a", "new").into()).await;
        assert!(output.is_err_and(|failure| failure.code == "Compacted"));
    }
}
