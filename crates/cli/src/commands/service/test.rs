//! `pbft service test`: checks a service program without a cluster.

use crate::commands::kv::input_failure;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{FormatOption, by_ok, print_text};
use pbft_os::{CommandLine, ExitCode};
use pbft_program::ProgramCommand;
use pbft_program::lines::CallResult;
use pbft_program::trial::{self, Outcome, Report, Script};
use pbft_text::duration::parse_time;
use pbft_text::{Limit, decode_text, escape, size};
use std::path::{Path, PathBuf};
use std::time::Duration;

const CALLS_LIMIT: Limit = Limit { name: "a file of calls", bytes: 1 << 20 };
/// Only the JSON output has longer texts and more writes.
const SHOWN_CHARACTERS: usize = 200;
const SHOWN_WRITES: usize = 10;

/// Check a service program against the protocol, and find calls that are not deterministic.
///
/// It starts the program as a replica does, and needs no cluster. With --calls, it runs the calls in separate processes, at
/// different real times, alone and in groups, with and without a cache. It names the first call whose result or writes differ.
/// It also fails if the function throws on one of the calls, or refuses all of them.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
    \n  pbft service test \"python3 ledger.py\"\
    \n  pbft service test \"python3 ledger.py\" --calls calls.txt\
    \n\nExit code 0 if all checks pass, 1 if one fails.")]
pub struct Test {
    /// The command that starts the program. It is split as a shell would split it, and runs in the current directory.
    command: CommandLine,
    #[arg(long, value_name = "FILE", help = calls_help())]
    calls: Option<PathBuf>,
    /// The time in which the program must start, and answer each message.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_time)]
    timeout: Duration,
    #[command(flatten)]
    output: FormatOption,
}

fn calls_help() -> String {
    format!(
        "A file with one operation on each line, or - for standard input. \"@alice pay @bob 5\" is a call of the client alice, with \
         bob's key in place of @bob. Blank lines and lines that start with # are skipped. At most {} calls and {}",
        trial::MAX_CALLS,
        size::display(CALLS_LIMIT.bytes)
    )
}

impl Test {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.test(), |report| {
            show(report);
            if report.ok && self.calls.is_none() {
                print_text("Only the protocol was checked. Give --calls FILE to run your operations and check their determinism.");
            }
        })
    }

    fn test(&self) -> Result<(Report, ExitCode), Failure> {
        let script = self.calls.as_deref().map(read_script).transpose()?;
        let command = ProgramCommand::new(self.command.words(), Path::new("."), &[]);
        let report = trial::run(&command, script.as_ref(), self.timeout);
        Ok(by_ok(report.ok, report))
    }
}

fn read_script(path: &Path) -> Result<Script, Failure> {
    let text = read_input(path, CALLS_LIMIT).and_then(|bytes| decode_text(&bytes)).map_err(|error| input_failure(path, &error))?;
    Script::parse(&text).map_err(|error| Failure::new(ExitCode::Usage, "Usage", format!("{}: {error}", input_name(path))))
}

fn show(report: &Report) {
    for check in &report.checks {
        print_text(&format!("{:<6}  {:<11}  {}", if check.ok { "ok" } else { "FAILED" }, check.name, escape(&check.message)));
    }
    let Some(difference) = &report.difference else { return };
    print_text(&format!("\nline {}: {}", difference.line, quoted(&difference.call)));
    show_outcome("first run", &difference.first, &difference.second);
    show_outcome("second run", &difference.second, &difference.first);
}

/// Shows the result, and the writes that `other` does not have.
fn show_outcome(run: &str, outcome: &Outcome, other: &Outcome) {
    match &outcome.result {
        CallResult::Ok(result) => print_text(&format!("{run}: result {}", quoted(result))),
        CallResult::Refused(reason) => print_text(&format!("{run}: refused {}", quoted(reason))),
    }
    let differing = outcome.writes.iter().filter(|(key, value)| other.writes.get(*key) != Some(value));
    for (key, value) in differing.take(SHOWN_WRITES) {
        match value {
            Some(value) => print_text(&format!("  writes {} = {}", quoted(key), quoted(value))),
            None => print_text(&format!("  deletes {}", quoted(key))),
        }
    }
}

fn quoted(text: &str) -> String {
    let shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
    if shown == text { format!("{shown:?}") } else { format!("{shown:?}... ({} bytes)", text.len()) }
}
