//! `pbft delete`: removes a key or a range of keys.

use super::connection::StoreOptions;
use super::delete_in_parts;
use super::errors::{ErrorBody, unexpected, usage};
use super::keys::Keys;
use super::request::{Executed, Position, RequestOptions};
use super::stream::Lines;
use super::text::EntryJson;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{by_ok, print_stderr};
use pbft_services::kv::{Action, ActionResult, Command, Encoding, Entry, KeyRange};
use serde::Serialize;

const NO_SUCH_KEY: ErrorBody = ErrorBody { code: "NoSuchKey", message: "there is no such key: nothing was deleted" };

/// Delete a key or a range of keys.
///
/// The exit code is 1 if a single key does not exist. A range is deleted in one revision, and may be empty.
#[derive(clap::Args)]
#[command(
    visible_alias = "del",
    after_help = "Examples:\n  pbft delete --home net/client-0 colour\n  pbft del user/ --prefix\n  pbft delete -o json colour"
)]
pub struct Delete {
    #[command(flatten)]
    keys: Keys,
    /// Also print the deleted entries.
    #[arg(long)]
    prev_kv: bool,
    /// Delete a range of any size in many revisions, which is not atomic. It needs the right to read the range too.
    #[arg(long, conflicts_with_all = ["prev_kv", "timestamp"])]
    in_parts: bool,
    /// Accept an empty KEY or END. With --prefix or --from-key, an empty KEY deletes every key.
    #[arg(long)]
    allow_empty_key: bool,
    #[command(flatten)]
    options: RequestOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    revision: u64,
    deleted: u64,
    #[serde(rename = "previous", skip_serializing_if = "Option::is_none")]
    text: Option<Vec<EntryJson>>,
    #[serde(flatten)]
    position: Position,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorBody>,
    #[serde(skip)]
    previous: Vec<Entry>,
}

impl Delete {
    pub fn run(self) -> ExitCode {
        match self.selected() {
            Ok(keys) if self.in_parts && self.keys.is_range() => {
                delete_in_parts::run(&keys, &StoreOptions { client: self.options.client, receipt: self.options.receipt })
            }
            _ => self.options.client.format.end(self.delete(), |output| self.show(output)),
        }
    }

    fn selected(&self) -> Result<KeyRange, Failure> {
        // An unset shell variable must not wipe the store.
        if self.keys.is_range() && self.keys.has_empty_bound() && !self.allow_empty_key {
            return Err(usage(
                "KEY or END is empty, so nothing was deleted: check your shell variables. To delete every key, write \
                 \"\" --prefix --allow-empty-key",
            ));
        }
        self.keys.range()
    }

    fn delete(&self) -> Result<(Output, ExitCode), Failure> {
        let deletion = Action::Delete { keys: self.selected()?, previous: self.prev_kv };
        let Executed { revision, mut results, position } = self.options.run(async |cluster, receipts| {
            let encoding = Encoding::of_version(cluster.client.chain().head().store_version());
            self.options.request(cluster, receipts, &Command::Action(deletion), encoding).await
        })?;
        let Some(ActionResult::Delete { deleted, previous, .. }) = results.pop() else { return Err(unexpected()) };
        let ok = deleted > 0 || self.keys.is_range();
        let text = self.prev_kv.then(|| previous.iter().map(EntryJson::from).collect());
        Ok(by_ok(ok, Output { ok, revision, deleted, text, position, error: (!ok).then_some(NO_SUCH_KEY), previous }))
    }

    fn show(&self, output: &Output) {
        if let Some(error) = output.error {
            return print_stderr(&format!("pbft: {}", error.message));
        }
        let count = if self.keys.is_range() { format!(" {}", output.deleted) } else { String::new() };
        let mut lines = Lines::new();
        lines.text(&format!("deleted{count}; revision {}", output.revision));
        output.previous.iter().for_each(|entry| lines.entry(entry));
        lines.print();
    }
}
