//! `pbft get`: reads one key.

use super::text::{EntryJson, KeyJson, line};
use super::{ErrorBody, Position, RequestOptions, bytes, unexpected};
use crate::failure::Failure;
use crate::output::{print_bytes, print_stderr, print_text};
use pbft_node::ExitCode;
use pbft_services::kv::{Entry, KvResult, Operation, StepResult};
use serde::Serialize;
use std::io::{IsTerminal, stdout};

/// Read a key.
///
/// The read is ordered like a write, so it sees every write that completed before it. The exit code is 1 if the key does not
/// exist. A file or pipe gets the value's exact bytes; on a terminal, control characters are escaped and binary data is base64.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  pbft get --home net/client-0 colour\n  pbft get colour > picture.png\n  pbft get -o json colour"
)]
pub struct Get {
    /// The key.
    key: String,
    /// Decode KEY from base64.
    #[arg(long)]
    key_base64: bool,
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
        self.options.client.format.end(self.get(), show)
    }

    fn get(&self) -> Result<(Output, ExitCode), Failure> {
        let key = bytes("KEY", &self.key, self.key_base64)?;
        let (result, position) = self.options.execute(&Operation::get(&key))?;
        let KvResult::Step(StepResult::Get { revision, entry }) = result else { return Err(unexpected()) };
        if let Some(entry) = entry {
            let text = EntryJson::from(&entry);
            return Ok((Output::Found { ok: true, text, revision, position, entry }, ExitCode::Yes));
        }
        let error = ErrorBody { code: "NoSuchKey", message: "there is no such key" };
        let key = KeyJson::from(key.as_slice());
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
