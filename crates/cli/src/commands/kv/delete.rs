//! `pbft delete`: removes one key.

use super::{ErrorBody, Position, RequestOptions, bytes, unexpected};
use crate::failure::Failure;
use crate::output::{print_stderr, print_text};
use pbft_node::ExitCode;
use pbft_services::kv::{KvResult, Operation, StepResult};
use serde::Serialize;

/// Delete a key.
///
/// The exit code is 1 if the key does not exist.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft delete --home net/client-0 colour\n  pbft delete -o json colour")]
pub struct Delete {
    /// The key.
    key: String,
    /// Decode KEY from base64.
    #[arg(long)]
    key_base64: bool,
    #[command(flatten)]
    options: RequestOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    revision: u64,
    deleted: u64,
    #[serde(flatten)]
    position: Position,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorBody>,
}

impl Delete {
    pub fn run(self) -> ExitCode {
        self.options.client.format.end(self.delete(), show)
    }

    fn delete(&self) -> Result<(Output, ExitCode), Failure> {
        let key = bytes("KEY", &self.key, self.key_base64)?;
        let (result, position) = self.options.execute(&Operation::delete(key))?;
        let KvResult::Step(StepResult::Delete { revision, deleted }) = result else { return Err(unexpected()) };
        if deleted > 0 {
            return Ok((Output { ok: true, revision, deleted, position, error: None }, ExitCode::Yes));
        }
        let error = Some(ErrorBody { code: "NoSuchKey", message: "there is no such key: nothing was deleted" });
        Ok((Output { ok: false, revision, deleted, position, error }, ExitCode::No))
    }
}

fn show(output: &Output) {
    match output.error {
        None => print_text(&format!("deleted; revision {}", output.revision)),
        Some(error) => print_stderr(&format!("pbft: {}", error.message)),
    }
}
