//! `pbft sim --play`: plays a scripted trace.

use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{FormatOption, print_text};
use pbft_text::{Limit, decode_text};
use serde::Serialize;
use std::fmt::Display;
use std::path::{Path, PathBuf};

const TRACE: Limit = Limit { name: "a trace", bytes: 4 << 20 };

/// Play a scripted trace on simulated replicas, and print what they do.
///
/// The folder docs/traces has examples, and describes the commands. To simulate random faults, use the program pbft-sim.
#[derive(clap::Args)]
#[command(
    override_usage = "pbft sim --play <FILE> [OPTIONS]\n       (the program pbft-sim runs seeds: see docs/internals/testing.md)"
)]
#[command(after_help = "Example:\n  pbft sim --play docs/traces/06-view-change.txt\n\nExits with 3 for a mistake in the trace.")]
pub struct Sim {
    /// The trace. `-` reads standard input.
    #[arg(long, value_name = "FILE")]
    play: PathBuf,
    #[command(flatten)]
    format: FormatOption,
}

impl Sim {
    /// Plays the trace, and prints it.
    pub fn run(self) -> ExitCode {
        self.format.format.end(play(&self.play), |played| print_text(&played.lines.join("\n")))
    }
}

/// A trace with its new results.
#[derive(Serialize)]
struct Played {
    ok: bool,
    lines: Vec<String>,
}

fn play(path: &Path) -> Result<(Played, ExitCode), Failure> {
    let failure = |error: &dyn Display| Failure::configuration(format!("{}: {error}", input_name(path)));
    let text = read_input(path, TRACE).and_then(|bytes| decode_text(&bytes)).map_err(|error| failure(&error))?;
    let lines = crate::sim::play(&text).map_err(|mistake| failure(&mistake))?;
    Ok((Played { ok: true, lines }, ExitCode::Yes))
}
