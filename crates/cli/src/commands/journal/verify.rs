//! `pbft journal verify`: checks a journal for damage and summarises it.

use pbft_crypto::{Digest, PublicKey};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{FormatOption, by_ok, print_text};
use pbft_recovery::journal::{Damage, Report, verify};
use pbft_storage::{Inspection, TornTail};
use serde::Serialize;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Verify {
    /// A replica's home, or its data directory.
    directory: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Debug, Serialize)]
struct Output {
    ok: bool,
    /// Number of records read.
    records: u64,
    /// The highest view in any record.
    newest_view: Option<u64>,
    #[serde(flatten)]
    content: Option<Content>,
    damage: Option<Damage>,
}

/// Summary of an intact journal.
#[derive(Debug, Serialize)]
struct Content {
    cluster_id: Digest,
    replica_key: PublicKey,
    segments: u64,
    frames: u64,
    bytes: u64,
    torn_tail: Option<Torn>,
    /// Whether the newest segment is known to be the last. Earlier releases did not record that.
    end_recorded: bool,
}

/// A write that a crash cut short. It was never acknowledged, and the replica removes it when it starts.
#[derive(Debug, Serialize)]
struct Torn {
    file: String,
    offset: u64,
    bytes: u64,
}

impl From<Inspection> for Content {
    fn from(Inspection { summary, is_end_recorded, .. }: Inspection) -> Self {
        let torn = summary.torn.map(|TornTail { file, offset, bytes }| Torn { file, offset, bytes });
        Self {
            cluster_id: summary.identity.cluster,
            replica_key: summary.identity.owner,
            segments: summary.segments,
            frames: summary.frames,
            bytes: summary.bytes,
            torn_tail: torn,
            end_recorded: is_end_recorded,
        }
    }
}

impl Verify {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.verify().map(|output| by_ok(output.ok, output)), show)
    }

    fn verify(&self) -> Result<Output, Failure> {
        let Report { records, newest_view, journal, damage } = verify(&self.directory)?;
        let newest_view = newest_view.map(|view| view.0);
        let content = journal.map(Content::from);
        Ok(Output { ok: damage.is_none(), records, newest_view, content, damage })
    }
}

fn show(output: &Output) {
    let view = output.newest_view.map_or_else(String::new, |view| format!(", newest view {view}"));
    if let Some(damage) = &output.damage {
        print_text(&format!("DAMAGED: {}", damage.reason));
    }
    let Some(content) = &output.content else { return print_text(&format!("{} records before the damage{view}", output.records)) };
    let Content { segments, frames, bytes, .. } = content;
    let verdict = if output.ok { "intact" } else { "only a snapshot is affected, so the replica can still start" };
    print_text(&format!("{verdict}: replica {} of cluster {}", content.replica_key, content.cluster_id));
    print_text(&format!("{segments} segments, {frames} frames, {} records, {bytes} bytes{view}", output.records));
    if !content.end_recorded {
        print_text("its end is not recorded, as with earlier releases: if a newer segment is missing, only the peers can tell");
    }
    if let Some(Torn { file, offset, bytes }) = &content.torn_tail {
        print_text(&format!(
            "torn tail, never acknowledged: {file}, offset {offset}, {bytes} bytes; the replica removes it at startup"
        ));
    }
}
