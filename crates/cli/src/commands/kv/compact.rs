//! `pbft compact`: discards the history before a revision.

use super::connection::{StoreOptions, with_store};
use pbft_os::ExitCode;
use pbft_os::command::output::print_text;
use pbft_services::kv::Command;
use serde_json::json;

/// Discard the history before a revision.
///
/// Current values stay. Reads and watches of earlier revisions then fail. The store also compacts by itself, when the history
/// exceeds its budget.
#[derive(clap::Args)]
#[command(visible_alias = "compaction", after_help = "Examples:\n  pbft compact --home net/client-0 17\n  pbft compact -o json 17")]
pub struct Compact {
    /// The oldest revision that stays readable.
    #[arg(value_name = "REV")]
    revision: u64,
    #[command(flatten)]
    options: StoreOptions,
}

impl Compact {
    pub fn run(self) -> ExitCode {
        let Self { revision, options } = self;
        let done = with_store(&options, async |store| store.execute(&Command::Compact { revision }).await);
        let output = done.map(|done| (json!({ "ok": true, "compacted": revision, "revision": done.revision }), ExitCode::Yes));
        options.client.format.end(output, |_| print_text(&format!("compacted revision {revision}")))
    }
}
