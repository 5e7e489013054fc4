//! `pbft range`: reads a range of keys.

use super::text::{EntryJson, cells};
use super::{Position, RequestOptions, bytes, unexpected, usage};
use crate::failure::Failure;
use crate::output::{print_table, print_text};
use pbft_node::ExitCode;
use pbft_services::kv::{Entry, KvResult, Operation, RangeEnd};
use serde::Serialize;

/// Read a range of keys.
///
/// Keys are returned in byte order from one consistent state. The cluster limits the size of a reply: if `more` is set,
/// continue after the last key. The table truncates long keys and values; `-o json` does not.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft range --home net/client-0 --all\
        \n  pbft range user/ --prefix --limit 10\
        \n  pbft range -o json a --to n")]
pub struct Range {
    /// The first key or the prefix; defaults to the lowest key. Without --prefix, --to or --all, only this key is read.
    start: Option<String>,
    /// Read all keys that begin with START.
    #[arg(long, conflicts_with_all = ["to", "all"])]
    prefix: bool,
    /// Read from START up to, but not including, this key.
    #[arg(long, value_name = "END", conflicts_with = "all")]
    to: Option<String>,
    /// Read from START to the last key.
    #[arg(long)]
    all: bool,
    /// Maximum number of entries; 0 uses the cluster's limit.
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
    revision: u64,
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
            return Err(usage("no keys selected: give START, --prefix, --to, or --all for every key"));
        }
        let start = bytes("START", self.start.as_deref().unwrap_or_default(), self.key_base64)?;
        let operation = Operation::range(start, self.end()?, self.limit);
        let (result, position) = self.options.execute(&operation)?;
        let KvResult::Step(pbft_services::kv::StepResult::Range { revision, entries, more }) = result else {
            return Err(unexpected());
        };
        let kvs = entries.iter().map(EntryJson::from).collect();
        Ok(Output { ok: true, kvs, more, revision, position, entries })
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

fn show(output: &Output) {
    print_table(&["key", "value", "create_revision", "mod_revision", "version"], output.entries.iter().map(cells));
    if output.more {
        print_text("There are more keys: continue after the last one.");
    }
}
