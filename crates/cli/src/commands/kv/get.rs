//! `pbft get`: reads one key, or lists a range.

use super::connection::StoreOptions;
use super::errors::{ErrorBody, unexpected, usage};
use super::keys::Keys;
use super::list::Listing;
use super::printer::Printer;
use super::request::{Executed, Position, RequestOptions};
use super::text::{EntryJson, KeyJson, line};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_bytes, print_stderr, print_text};
use pbft_services::kv::{ActionResult, Encoding, Entry, KeyRange, Range};
use serde::Serialize;
use serde_json::Value;
use std::io::{IsTerminal, stdout};

/// Read a key or a range of keys.
///
/// The read is ordered like a write, so it sees every write that completed before it. The exit code is 1 if the key does not
/// exist. A file or pipe gets the value's exact bytes; on a terminal, control characters are escaped and binary data is base64.
///
/// With a range, or any option from --limit to --order, the output is a listing: a line for each key and one for its value, all
/// from one revision. An empty listing has exit code 0.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft get --home net/client-0 colour\
        \n  pbft get colour > picture.png\
        \n  pbft get colour --rev 17\
        \n  pbft get user/ --prefix --keys-only\
        \n  pbft get -o json colour")]
pub struct Get {
    #[command(flatten)]
    keys: Keys,
    /// Read the store as it was at this revision; 0 is the current one.
    #[arg(long, value_name = "N", default_value_t = 0)]
    rev: u64,
    /// Print sealed values as the replicas hold them, which needs no secret.
    #[arg(long)]
    as_stored: bool,
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    options: RequestOptions,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Output {
    Found {
        ok: bool,
        #[serde(flatten)]
        text: EntryJson,
        revision: u64,
        #[serde(flatten)]
        position: Position,
        #[serde(skip)]
        entry: Entry,
    },
    Missing {
        ok: bool,
        #[serde(flatten)]
        key: KeyJson,
        revision: u64,
        #[serde(flatten)]
        position: Position,
        error: ErrorBody,
    },
}

impl Get {
    pub fn run(self) -> ExitCode {
        let format = self.options.client.format;
        if self.keys.is_range() || self.listing.is_requested() {
            let mut printer = Printer::new(format, "kvs");
            let listed = self.list(&mut printer);
            return printer.end(listed);
        }
        format.end(self.get(), show)
    }

    fn list(&self, printer: &mut Printer) -> Result<Value, Failure> {
        if self.options.timestamp.is_some() {
            return Err(usage("a listing may take several requests and changes nothing: repeat it without --timestamp"));
        }
        let RequestOptions { client, receipt, .. } = self.options.clone();
        self.listing.print(&StoreOptions { client, receipt }, self.keys.range()?, self.rev, self.as_stored, printer)
    }

    fn get(&self) -> Result<(Output, ExitCode), Failure> {
        let key = self.keys.range()?.start;
        let range = Range { revision: self.rev, ..Range::new(KeyRange::key(&key)) };
        let options = RequestOptions { as_stored: self.as_stored, ..self.options.clone() };
        let encoding = if self.rev == 0 && !self.as_stored { Encoding::Operation } else { Encoding::Command };
        let Executed { revision, mut results, position } = options.execute(&range.into(), encoding)?;
        let Some(ActionResult::Range(mut read)) = results.pop() else { return Err(unexpected()) };
        if let Some(entry) = read.entries.pop() {
            let text = EntryJson::from(&entry);
            return Ok((Output::Found { ok: true, text, revision, position, entry }, ExitCode::Yes));
        }
        let error = ErrorBody { code: "NoSuchKey", message: "there is no such key" };
        let key = KeyJson::from(&*key);
        Ok((Output::Missing { ok: false, key, revision, position, error }, ExitCode::No))
    }
}

fn show(output: &Output) {
    match output {
        Output::Found { entry, .. } if !stdout().is_terminal() => print_bytes(&entry.value),
        Output::Found { entry, .. } => print_text(&str::from_utf8(&entry.value).map_or_else(|_| line(&entry.value), str::to_owned)),
        Output::Missing { error, .. } => print_stderr(&format!("pbft: {}", error.message)),
    }
}
