//! Reads the state from which a cluster starts, and sends it.
//!
//! The entries are sorted first. The digest therefore does not depend on the order of the lines, and a repeated key is found in bounded
//! memory.

use super::line::Line;
use crate::ExternalSort;
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_client::Client;
use pbft_client::command::client_home::client_failure;
use pbft_crypto::Digest;
use pbft_message::{Blob, Genesis, ServiceParameters, codec};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::json_lines::JsonLines;
use pbft_services::kv::Timer;
use pbft_services::kv::program::{Changes, StatePage, entry_bytes};
use pbft_text::size;
use std::fs::File;
use std::io::{self, Write};
use std::num::NonZeroU32;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

const SORT_BYTES: usize = 32 << 20;
/// A page ends once it has this size, as the quota counts it. It is part of the digest, so it never changes.
const PAGE_BYTES: u64 = 768 << 10;
/// Keeps a distant link busy, and the replicas too while the next page travels.
const PAGES_IN_FLIGHT: usize = 4;
/// The room that a page's request needs beside the entries.
const REQUEST_OVERHEAD_BYTES: u64 = 512;
/// Present times in these units, which are a mistake.
const SECONDS_OR_MILLISECONDS: Range<u64> = 1_000_000_000..100_000_000_000_000;

/// A file of entries and timers, as pages in a temporary file.
pub struct FirstState {
    /// The digest that a genesis names.
    pub digest: Digest,
    /// The version of the service at which the cluster starts.
    pub version: u32,
    /// The number of entries and timers.
    pub count: u64,
    /// The bytes that they count for in the quota.
    pub bytes: u64,
    file: File,
    /// The digest of each page, and the place of its entries in the file.
    pages: Vec<(Digest, Range<u64>)>,
}

/// The fields of a state file that describe the whole state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Header {
    /// The number of the last call in an export.
    pub number: Option<u64>,
    /// The version of the service whose form the entries have.
    pub version: Option<u32>,
}

/// Gives `add` the number of each line that is an entry or a timer, with its key and its value in the store.
pub fn read_entries(
    path: &Path,
    limits: &ServiceParameters,
    mut add: impl FnMut(usize, Vec<u8>, Vec<u8>) -> io::Result<()>,
) -> Result<Header, Failure> {
    let mut lines = JsonLines::open(path)?;
    let mut header = Header::default();
    let mut open_exports = 0_i64;
    while let Some(line) = lines.next_object::<Line<'static>>()? {
        let version = line.version.map(NonZeroU32::get);
        if header.version.zip(version).is_some_and(|(first, second)| first != second) {
            return Err(lines.mistake("an earlier line has another version"));
        }
        header = Header { number: header.number.or(line.number), version: header.version.or(version) };
        open_exports = open_exports.saturating_add(line.number.is_some().into()).saturating_sub(line.end.into());
        if let Some((key, value)) = entry_of(line, limits).map_err(|problem| lines.mistake(problem))? {
            add(lines.line, key, value).map_err(temporary_failure)?;
        }
    }
    if open_exports > 0 {
        return Err(lines.mistake(r#"the export lacks its last line, {"end":true}, so it was cut short: export the state again"#));
    }
    Ok(header)
}

/// A key of the store, and its value.
type Pair = (Vec<u8>, Vec<u8>);

fn entry_of(line: Line<'_>, limits: &ServiceParameters) -> Result<Option<Pair>, String> {
    let check = |[key_field, text_field]: [&str; 2], key: &str, text: &str| {
        if !(1..=limits.max_key_bytes).contains(&key.len()) {
            return Err(format!("{key_field} must have 1 to {} bytes", limits.max_key_bytes));
        }
        let fits = text.len() <= limits.max_value_bytes;
        if fits { Ok(()) } else { Err(format!("{text_field} may have at most {} bytes", limits.max_value_bytes)) }
    };
    match line {
        Line { partial: true, .. } => {
            Err("this export has only a part of the state: export it as a client that may read all keys".to_owned())
        }
        Line { number, version, end, key: None, value: None, timer: None, time: None, operation: None, .. }
            if number.is_some() || version.is_some() || end =>
        {
            Ok(None)
        }
        Line { time: Some(time), .. } if SECONDS_OR_MILLISECONDS.contains(&time) => {
            Err("the time is before 1974, so the timer would run at once: give it in microseconds since 1970, or write 0"
                .to_owned())
        }
        Line {
            key: Some(key), value: Some(value), number: None, version: None, timer: None, time: None, operation: None, ..
        } => {
            check(["key", "value"], &key, &value)?;
            Ok(Some((key.into_owned().into_bytes(), value.into_owned().into_bytes())))
        }
        Line {
            timer: Some(name),
            time: Some(time),
            operation: Some(operation),
            number: None,
            version: None,
            key: None,
            value: None,
            ..
        } => {
            check(["timer", "operation"], &name, &operation)?;
            Ok(Some((Timer::key(&name), Timer { time, operation: operation.into_owned() }.encode())))
        }
        _ => Err(r#"expected {"key": TEXT, "value": TEXT} or {"timer": TEXT, "time": NUMBER, "operation": TEXT}"#.to_owned()),
    }
}

impl FirstState {
    /// Reads and checks a file.
    pub fn read(path: &Path, limits: &ServiceParameters) -> Result<Self, Failure> {
        let refuse = |problem: String| Failure::new(ExitCode::Usage, "Usage", format!("{}: {problem}", path.display()));
        let mut sort = ExternalSort::new(SORT_BYTES);
        let header = read_entries(path, limits, |line, key, value| {
            let key = Blob::from(key);
            sort.push(key.clone(), (line, key, Blob::from(value)))
        })?;
        let file = tempfile::tempfile().map_err(temporary_failure)?;
        let mut state =
            Self { digest: Digest::ZERO, version: header.version.unwrap_or(1), count: 0, bytes: 0, file, pages: Vec::new() };
        let mut page = Changes::new();
        let mut page_start = 0_u64;
        let mut previous: Option<(usize, Blob)> = None;
        for entry in sort.sorted().map_err(temporary_failure)? {
            let (line, key, value) = entry.map_err(temporary_failure)?;
            if let Some((first, _)) = previous.replace((line, key.clone())).filter(|(_, other)| *other == key) {
                return Err(refuse(format!("line {line} has the same key or timer as line {first}: remove one of them")));
            }
            if state.bytes.saturating_sub(page_start) >= PAGE_BYTES {
                state.add_page(&std::mem::take(&mut page))?;
                page_start = state.bytes;
            }
            state.count = state.count.saturating_add(1);
            state.bytes = state.bytes.saturating_add(entry_bytes(&key, value.len()));
            page.push((key, Some(value)));
        }
        if page.is_empty() {
            return Err(refuse("it has no entries".to_owned()));
        }
        state.add_page(&page)?;
        let mut next = None;
        for (digest, _) in state.pages.iter_mut().rev() {
            *digest = StatePage::link(*digest, next);
            next = Some(*digest);
        }
        state.digest = next.unwrap_or(Digest::ZERO);
        Ok(state)
    }

    /// The page gets its hash in place of its digest, which depends on the later pages.
    fn add_page(&mut self, page: &Changes) -> Result<(), Failure> {
        let entries = codec::encode(page);
        let start = self.pages.last().map_or(0, |(_, place)| place.end);
        self.pages.push((StatePage::hash(&entries), start..start.saturating_add(entries.len() as u64)));
        self.file.write_all(&entries).map_err(temporary_failure)
    }

    /// Fails unless a cluster with this genesis can take the state.
    pub fn check_fits(&self, genesis: &Genesis) -> Result<(), Failure> {
        let largest_page = self.pages.iter().map(|(_, place)| place.end.saturating_sub(place.start)).max().unwrap_or(0);
        let request_bytes = largest_page.saturating_add(REQUEST_OVERHEAD_BYTES);
        let quota = genesis.service_settings().quota_bytes;
        let message = if self.bytes > quota {
            format!("the state needs {} bytes, but the quota is {}: give a larger --quota", self.bytes, size::display(quota))
        } else if request_bytes > genesis.parameters.max_request_bytes as u64 {
            format!("the state needs a max_request_bytes of at least {request_bytes}")
        } else {
            return Ok(());
        };
        Err(Failure::configuration(message))
    }

    /// Sends the pages that the cluster lacks. Returns `false` if it lacked none.
    pub async fn load(&self, client: &Client) -> Result<bool, Failure> {
        let wanted = client.chain().head().genesis().service.first_state;
        if wanted != Some(self.digest) {
            let named = wanted.map_or_else(|| "none".to_owned(), |digest| digest.to_string());
            let message = format!(
                "this state has the digest {}, but the genesis names {named}. Nothing was loaded: give the file with which the cluster was founded, or found a new one",
                self.digest
            );
            return Err(Failure::configuration(message));
        }
        let missing = offer(client, &StatePage::default()).await?;
        let mut taken = self.pages_before(missing, 0);
        while taken < self.pages.len() {
            let before = taken;
            taken = self.send_from(client, before).await?;
            if taken == before {
                return Err(Failure::io("the cluster did not take a page of the state"));
            }
        }
        Ok(missing.is_some())
    }

    /// Sends the pages from `first` on, and returns the number of pages that the cluster is known to have afterwards.
    ///
    /// The cluster ignores a page that overtakes an earlier one, and then all that follow it, so the sending ends there.
    async fn send_from(&self, client: &Client, first: usize) -> Result<usize, Failure> {
        let offers = stream::iter(first..self.pages.len()).map(|index| async move { offer(client, &self.page(index)?).await });
        let mut answers = offers.buffered(PAGES_IN_FLIGHT);
        let mut taken = first;
        while let Some(missing) = answers.try_next().await? {
            let expected = taken.saturating_add(1);
            taken = self.pages_before(missing, taken);
            if taken != expected {
                break;
            }
        }
        Ok(taken)
    }

    /// The number of pages before the one that is missing, but at least `known`.
    fn pages_before(&self, missing: Option<Digest>, known: usize) -> usize {
        let Some(missing) = missing else { return self.pages.len() };
        let further = self.pages.iter().skip(known).position(|(digest, _)| *digest == missing);
        known.saturating_add(further.unwrap_or(0))
    }

    fn page(&self, index: usize) -> Result<StatePage, Failure> {
        let place = self.pages.get(index).map(|(_, place)| place.clone()).unwrap_or_default();
        let mut entries = vec![0; place.end.saturating_sub(place.start) as usize];
        self.file.read_exact_at(&mut entries, place.start).map_err(temporary_failure)?;
        let next = self.pages.get(index.saturating_add(1)).map(|(digest, _)| *digest);
        Ok(StatePage { entries: entries.into(), next })
    }
}

/// Returns the page that the cluster lacks afterwards.
async fn offer(client: &Client, page: &StatePage) -> Result<Option<Digest>, Failure> {
    let executed = client.operation(page.encode()).await.map_err(|error| {
        let failure = client_failure(client, &error);
        Failure { message: format!("{failure}; run pbft service load to continue"), ..failure }
    })?;
    codec::decode(&executed.result).map_err(|_| Failure::io("the cluster takes no first state"))
}

fn temporary_failure(error: io::Error) -> Failure {
    Failure::io(format!("cannot sort the state in a temporary file: {error}; make room in TMPDIR"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: impl AsRef<[u8]>) -> Result<(Digest, u64), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        let limits = ServiceParameters { max_key_bytes: 4, max_value_bytes: 8, ..ServiceParameters::default() };
        let state =
            FirstState::read(file.path(), &limits).map_err(|failure| failure.message.split_once(": ").unwrap().1.to_owned())?;
        Ok((state.digest, state.count))
    }

    const ENTRY: &str = r#"{"key": "ä", "value": "1"}"#;
    const TIMER: &str = r#"{"timer": "ä", "time": 5, "operation": "go"}"#;

    #[test]
    fn the_digest_depends_only_on_the_entries() {
        let clean = read(format!("{ENTRY}\n{TIMER}\n")).unwrap();
        let saved =
            format!("\u{feff}{{\"number\": 7}}\r\n\r\n {TIMER}\r\n{{\"value\":\"1\",\"key\":\"\\u00e4\"}}\n{{\"end\":true}}");
        assert_eq!((read(&saved), clean.1), (Ok(clean), 2));
        assert_eq!(read(Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes))), Ok(clean));
        assert_ne!(read(format!("{ENTRY}\n{}", TIMER.replace('5', "6"))), Ok(clean));
    }

    #[test]
    fn an_answer_that_names_an_earlier_page_does_not_take_the_loading_back() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = (0..3).map(|key| format!("{{\"key\": \"{key}\", \"value\": \"{}\"}}\n", "x".repeat(PAGE_BYTES as usize)));
        std::fs::write(&file, String::from_iter(lines)).unwrap();
        let limits = ServiceParameters { max_value_bytes: 1 << 20, ..ServiceParameters::default() };
        let state = FirstState::read(file.path(), &limits).unwrap();
        let pages = [0, 1, 2].map(|index| state.page(index).unwrap());
        let missing = [Some(state.digest), pages[0].next, pages[1].next, pages[2].next];
        assert_eq!(pages.map(|page| Some(page.digest())), missing[..3]);
        assert_eq!(missing.map(|missing| state.pages_before(missing, 1)), [1, 1, 2, 3]);
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (line, problem) in [
            (ENTRY.as_bytes(), "line 2 has the same key or timer as line 1"),
            (br#"{"key": "b", "value": 1}"#, "line 2: invalid type: integer `1`, expected a string"),
            (br#"{"key": "b", "val": "1"}"#, "line 2: unknown field `val`"),
            (br#"{"key": "b", "value": null}"#, "line 2: expected {"),
            (br#"{"key": "", "value": "1"}"#, "line 2: key must have 1 to 4 bytes"),
            (br#"{"key": "b", "value": "123456789"}"#, "line 2: value may have at most 8 bytes"),
            (br#"{"key": "b", "va"#, "line 2: the object does not end on its line"),
            (br#"{"number": 7}"#, "line 3: the export lacks its last line"),
            (br#"{"timer": "t", "time": 1900000000, "operation": ""}"#, "line 2: the time is before 1974"),
            (br#"["b", "1"]"#, "line 2: each line must be one JSON object"),
            (br#"{"number": 7, "partial": true}"#, "line 2: this export has only a part"),
            (b"{\"key\": \"\xe4\", \"value\": \"1\"}", "line 2: it is not UTF-8"),
        ] {
            let found = read([ENTRY.as_bytes(), b"\n", line].concat()).unwrap_err();
            assert!(found.starts_with(problem), "{found}");
        }
        assert_eq!(read("\n"), Err("it has no entries".to_owned()));
    }
}
