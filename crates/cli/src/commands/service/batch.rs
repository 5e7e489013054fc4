//! `pbft service batch`: prints what one replica's program computed for a batch.

use pbft_message::call::{as_read_only, refusal_text};
use pbft_message::{Outcome, SequenceNumber, Transcript};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, escape_path, print_text};
use std::path::PathBuf;

/// Print the calls, results and writes of a batch, as one replica's program computed them.
///
/// Compare the outputs of two replicas with diff, to find what is not deterministic. `pbft doctor` names the first batch that
/// differs. The command reads the replica's data/, so run it on the replica's host, as its user. The replica may be running.
///
/// Exit code 1 if the replica has no record of the batch.
#[derive(clap::Args)]
#[command(
    after_help = "Example:\n  diff <(pbft service batch 65 --home net/replica-0) <(pbft service batch 65 --home net/replica-1)"
)]
pub struct Batch {
    /// The batch's sequence number.
    sequence: u64,
    /// The replica's home.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: PathBuf,
}

impl Batch {
    pub fn run(self) -> ExitCode {
        let transcripts = match self.read() {
            Ok(transcripts) => transcripts,
            Err(failure) => return Format::Table.fail(&failure),
        };
        for (index, transcript) in transcripts.iter().enumerate() {
            let note = if index == 0 { "" } else { ", replayed after a restart" };
            print_text(&format!("batch {} at time {}{note}", transcript.sequence, transcript.time));
            print_calls(transcript);
            print_writes(transcript);
        }
        ExitCode::Yes
    }

    fn read(&self) -> Result<Vec<Transcript>, Failure> {
        let (data, home) = (self.home.join("data"), escape_path(&self.home));
        if !data.is_dir() {
            return Err(Failure::configuration(format!("{home} is not a replica's home that this user can read: it has no data/")));
        }
        let found = pbft_node::read_transcripts(&data, SequenceNumber(self.sequence));
        let found = found.map_err(|error| Failure::io(format!("cannot read the transcripts in {home}: {error}")))?;
        if found.is_empty() {
            let message = format!(
                "{home} has no record of batch {}: the batch had no calls, is too old or too large, or was not executed by a program here",
                self.sequence
            );
            return Err(Failure::new(ExitCode::No, "BatchNotRecorded", message));
        }
        Ok(found)
    }
}

fn print_calls(transcript: &Transcript) {
    for request in &transcript.requests {
        let results = match &request.outcome {
            Some(Outcome::Executed(results)) => results.parts(),
            _ => Vec::new(),
        };
        for (index, operation) in request.operations.each().enumerate() {
            match as_read_only(operation) {
                Some(read) => print_text(&format!("read {} {}", request.client, quote(read))),
                None => print_text(&format!("call {} {}", request.client, quote(operation))),
            }
            match results.get(index) {
                Some(result) => print_text(&format!("  {}", describe_result(result))),
                None => print_text("  no result"),
            }
        }
    }
}

fn describe_result(result: &[u8]) -> String {
    match refusal_text(result) {
        Some(reason) => format!("refused {reason:?}"),
        None => format!("ok {}", quote(result)),
    }
}

fn print_writes(transcript: &Transcript) {
    for (key, value) in transcript.writes() {
        match value {
            Some(value) => print_text(&format!("write {key:?} {value:?}")),
            None => print_text(&format!("delete {key:?}")),
        }
    }
    if transcript.omitted_writes > 0 {
        print_text(&format!("{} more writes were not recorded", transcript.omitted_writes));
    }
}

/// Quotes bytes on one line, so that different bytes never look alike to diff.
fn quote(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => format!("{text:?}"),
        Err(_) => format!("b\"{}\"", bytes.escape_ascii()),
    }
}
