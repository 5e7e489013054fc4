//! `pbft cas`: atomic compare-and-swap of one key.

use super::errors::{ErrorBody, MISMATCH, unexpected};
use super::input::{bytes, value_bytes};
use super::request::{Executed, Position, RequestOptions};
use super::text::{EntryJson, line};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{by_ok, print_stderr, print_text};
use pbft_services::kv::{Action, ActionResult, Command, Condition, Encoding, Entry, KeyRange, Operand, Put, Relation, Transaction};
use serde::Serialize;

/// Set a key only if it has the expected value or revision (compare-and-swap).
///
/// The comparison and the write are atomic. On a mismatch nothing changes, the current value is shown, and the exit code is 1.
/// Values compare as bytes: 1.0 differs from 1, and a trailing newline counts.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft cas --home net/client-0 lock alice --expect-absent\
        \n  pbft cas colour red --expect-value blue\
        \n  pbft cas -o json colour red --expect-revision 17")]
pub struct Cas {
    /// The key.
    key: String,
    /// The new value; `-` reads it from standard input.
    #[arg(allow_hyphen_values = true)]
    value: String,
    #[command(flatten)]
    expectation: Expectation,
    /// Decode KEY from base64.
    #[arg(long)]
    key_base64: bool,
    /// Decode VALUE and --expect-value from base64.
    #[arg(long)]
    value_base64: bool,
    #[command(flatten)]
    options: RequestOptions,
}

#[derive(clap::Args)]
#[group(required = true, multiple = false)]
struct Expectation {
    /// Swap only if the key has this value.
    #[arg(long, value_name = "V", allow_hyphen_values = true)]
    expect_value: Option<String>,
    /// Swap only if the key does not exist.
    #[arg(long)]
    expect_absent: bool,
    /// Swap only if the key was last changed at this revision (its mod_revision); 0 means that it does not exist.
    #[arg(long, value_name = "R")]
    expect_revision: Option<u64>,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    revision: u64,
    swapped: bool,
    /// The current entry on a mismatch. `None` if the key is absent or the swap succeeded.
    #[serde(rename = "current")]
    text: Option<EntryJson>,
    #[serde(flatten)]
    position: Position,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorBody>,
    #[serde(skip)]
    current: Option<Entry>,
}

impl Cas {
    pub fn run(self) -> ExitCode {
        self.options.client.format.end(self.swap(), show)
    }

    fn swap(&self) -> Result<(Output, ExitCode), Failure> {
        let key = bytes("KEY", &self.key, self.key_base64)?;
        let value = value_bytes(&self.value, self.value_base64)?;
        let expected = self.expectation.expected(self.value_base64)?;
        let condition = Condition { keys: KeyRange::key(&key), relation: Relation::Equal, operand: expected };
        let swap =
            Transaction { conditions: vec![condition], success: vec![Action::Put(Put::new(key, value))], failure: Vec::new() };
        let Executed { revision, mut results, position } =
            self.options.execute(&Command::Transaction(vec![swap]), Encoding::CompareAndSwap)?;
        let (swapped, current) = match results.pop() {
            Some(ActionResult::Put { .. }) => (true, None),
            Some(ActionResult::Range(mut read)) => (false, read.entries.pop()),
            _ => return Err(unexpected()),
        };
        let error = (!swapped).then_some(MISMATCH);
        let text = current.as_ref().map(EntryJson::from);
        Ok(by_ok(swapped, Output { ok: swapped, revision, swapped, text, position, error, current }))
    }
}

impl Expectation {
    fn expected(&self, is_base64: bool) -> Result<Operand, Failure> {
        if let Some(value) = &self.expect_value {
            return Ok(Operand::Value(bytes("--expect-value", value, is_base64)?.into()));
        }
        Ok(self.expect_revision.map_or(Operand::Version(0), |revision| Operand::ModRevision(Operand::number(revision))))
    }
}

fn show(output: &Output) {
    let Some(error) = output.error else { return print_text(&format!("swapped; revision {}", output.revision)) };
    let found = match &output.current {
        Some(entry) => format!("its value is {}, set at revision {}", line(&entry.value), entry.mod_revision),
        None => "it is absent".to_owned(),
    };
    print_stderr(&format!("pbft: {} ({found})", error.message));
}
